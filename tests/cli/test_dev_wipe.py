"""`orbctl dev stop --wipe` deletes nothing on other file systems."""

import subprocess

import pytest
from click.testing import CliRunner

from cli.contexts import save, use
from cli.devcluster import prepare
from cli.main import main
from tests.cli.test_contexts import a_context
from tests.cli.test_dev import a_plan


@pytest.mark.slow
@pytest.mark.parametrize("is_linked", [False, True])
def test_a_wipe_is_refused_while_something_is_mounted_in_the_cluster(home, is_linked):
    share, plan = home / "share", a_plan(home / "my cluster")
    prepare(plan)
    volume = plan.data("n1") / "volumes" / "photos"
    volume.mkdir(parents=True)
    share.mkdir()
    (share / "photo").write_text("kept")
    (home / "link").symlink_to(plan.directory)
    named = home / "link" if is_linked else plan.directory
    wipe = ["dev", "stop", "--wipe", "-y", "--dir", str(named)]
    if subprocess.run(["mount", "--bind", share, volume], check=False).returncode:
        pytest.skip("needs the right to mount")
    try:
        refused = CliRunner().invoke(main, wipe)
    finally:
        subprocess.run(["umount", volume], check=True)
    assert [each.name for each in share.iterdir()] == ["photo"]
    assert (refused.exit_code, str(volume) in refused.output) == (1, True)
    assert CliRunner().invoke(main, wipe).exit_code == 0
    assert (named.exists(), list(named.glob("*"))) == (is_linked, [])


@pytest.mark.slow
def test_a_cluster_whose_folder_is_a_bind_is_wiped(home):
    real, plan = home / "real", a_plan(home / "bound")
    real.mkdir()
    plan.directory.mkdir(exist_ok=True)
    if subprocess.run(["mount", "--bind", real, plan.directory], check=False).returncode:
        pytest.skip("needs the right to mount")
    try:
        prepare(plan)
        done = CliRunner().invoke(main, ["dev", "stop", "--wipe", "-y", "--dir", f"{home}/bound"])
    finally:
        subprocess.run(["umount", plan.directory], check=True)
    assert (done.exit_code, [*real.iterdir()]) == (0, [])


def test_a_wipe_says_which_cluster_the_commands_reach_afterwards(home):
    plan = a_plan(home / "cluster")
    prepare(plan)
    save(a_context("prod"))
    use("dev")
    done = CliRunner().invoke(main, ["dev", "stop", "--wipe", "-y", "--dir", str(plan.directory)])
    assert done.stderr == "warning: commands now use the context prod instead of dev\n"
