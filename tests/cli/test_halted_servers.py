"""A local server with damaged data stays down, and `orbctl dev` shows why."""

import asyncio
import shutil
import subprocess
import sys

import pytest

from cli.devcluster import prepare, until_healthy
from cli.devplan import Plan, new_nodes, new_servers
from cli.halted_servers import halted, try_again
from orb.errors import Conflict


@pytest.mark.slow
def test_it_starts_again_only_on_request(home, request):
    directory = home / "dev"
    plan = Plan(
        directory=directory,
        context="dev",
        runtime="fake",
        reason="as asked for",
        docker_host="unix:///none",
        servers=new_servers(1, directory),
        nodes=new_nodes(1),
    )
    prepare(plan)
    plan.data("s1").mkdir(parents=True)
    (plan.data("s1") / "identity").write_text("damaged")
    command = [sys.executable, "-P", "-m", "cli.dev_supervisor", str(directory)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
        try:
            assert next(line for line in running.stdout if line.startswith("s1 ended")) == (
                "s1 ended with exit code 4 and stays down; `orbctl dev status` shows the remedy\n"
            )
            with pytest.raises(Conflict, match=r"(?s)^s1 stays down.*damaged.*remedy=") as raised:
                asyncio.run(until_healthy(plan, print))
            orbctl = request.getfixturevalue("orbctl")  # late: it makes clients wait a minute
            status = orbctl("dev", "status", "--dir", str(directory))
            said = status.stderr.partition("\n")[0]
            assert (status.exit_code, said) == (1, f"error: {raised.value.message.splitlines()[0]}")
            shutil.rmtree(plan.data("s1"))
            try_again(plan)
            assert (asyncio.run(until_healthy(plan, print)).leader, halted(plan)) == ("s1", [])
        finally:
            running.terminate()
            running.communicate()
