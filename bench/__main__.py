"""`make bench`: runs all measurements one after the other, and prints the command of each."""

import subprocess
import sys
from typing import Final

MEASUREMENTS: Final = (
    ("scheduler", ()),
    ("reconcilers", ()),
    ("endtoend", ()),
    ("healing", ()),
    ("containers", ()),
    ("rollout", ()),
    ("swarm", ()),
    ("traffic", ()),
    ("proxy", ()),
    ("mesh", ()),
    ("large_network", ()),
    ("leader_change", ()),
    ("images", ()),
    ("raft", ()),
    ("state", ()),
    ("metrics", ()),
    ("log_search", ()),
    ("usage", ()),
    ("autoscaled", ()),
)


def main() -> int:
    """Run each one in its own process; return 1 if any has failed."""
    failed = []
    for name, arguments in MEASUREMENTS:
        print(f"\n=== {name}", flush=True)
        if subprocess.run(
            [sys.executable, "-m", f"bench.{name}", *arguments], check=False
        ).returncode:
            failed.append(name)
    if failed:
        print(f"\nfailed: {', '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
