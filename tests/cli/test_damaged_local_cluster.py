"""Commands in a folder whose local cluster cannot be read, and has no context."""

import os

import pytest

from cli.contexts import Context, resolve, save, use
from orb.errors import InvalidInput


@pytest.mark.parametrize("text", ["", "{}", "[]"])
def test_a_change_does_not_go_to_the_current_context(home, text):
    save(Context(name="prod", servers=("prod.invalid:7400",), certificates=home))
    use("prod")
    project = home / "copy"
    (project / ".orb/dev").mkdir(parents=True)
    (project / ".orb/dev/cluster.json").write_text(text)
    with pytest.raises(InvalidInput, match="it is not clear which cluster is meant"):
        resolve(None, os.environ, project, changes=True)
    assert resolve(None, os.environ, project).name == "prod"
    assert resolve("prod", os.environ, project, changes=True).name == "prod"
