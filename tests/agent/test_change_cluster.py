"""`orb-agent change-cluster` says what is missing, instead of seeming to succeed."""

import pytest

from agent.main import main


def refusal(monkeypatch, capsys, *words):
    monkeypatch.setattr("sys.argv", ["orb-agent", "change-cluster", *words])
    with pytest.raises(SystemExit) as ended:
        main()
    return ended.value.code, capsys.readouterr().err


def test_it_refuses_a_folder_that_does_not_exist(tmp_path, monkeypatch, capsys):
    data = tmp_path / "mistyped"
    words = ("--name", "n1", "--servers", "127.0.0.1:1", "--certs", str(tmp_path))
    why = f"the folder {data} cannot be used: [Errno 2] No such file or directory: '{data}'"
    assert refusal(monkeypatch, capsys, *words, "--data", str(data)) == (1, f"orb-agent: {why}\n")


def test_without_options_it_suggests_the_file(monkeypatch, capsys):
    code, told = refusal(monkeypatch, capsys)
    assert code == 2
    assert "add `--config /etc/orb/agent.toml` if you have that file" in told
