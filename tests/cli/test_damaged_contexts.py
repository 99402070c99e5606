"""Context files at which the TOML reader gives up in other ways than with its own error."""

from pathlib import Path

import pytest

from cli.contexts import Context, all_contexts, save


@pytest.mark.parametrize("value", ["[" * 3_000, "9" * 5_000], ids=["deep", "long"])
def test_such_a_file_is_named_and_left_out(
    value: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    good = Context(name="good", servers=("127.0.0.1:7400",), certificates=tmp_path)
    save(good, environ)
    (tmp_path / "orb/contexts/bad.toml").write_text(f"servers = {value}")
    assert all_contexts(environ) == [good]
    assert "bad.toml cannot be read" in capsys.readouterr().err
