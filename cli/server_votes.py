"""Which servers answer and vote, and how many of them may fail."""

from cli.formatting import count
from orb.cluster import ServerView, StatusView
from orb.errors import Conflict


def answering(view: StatusView) -> set[str]:
    """The names of the servers that answer."""
    return {one.name for one in view.servers if one.healthy}


def _voters(view: StatusView) -> set[str]:
    return {one.name for one in view.servers if one.role != "learner"}


def may_fail(view: StatusView, more: int, gone: str = "") -> str:
    """How many voters may fail. Those that have failed are named, unless they are *gone*."""
    voters, staying = len(_voters(view)) + more, _voters(view) - {gone}
    verb = "votes" if voters == 1 else "vote"
    failed = [one.name for one in view.servers if one.name in staying and not one.healthy]
    already = f" (unreachable already: {', '.join(failed)})" if failed else ""
    return f"{count(voters, 'server')} {verb} now, {(voters - 1) // 2} may fail{already}"


def check_removal(view: StatusView, gone: ServerView) -> None:
    """Raise Conflict for the only voter, before a question that could not be answered with yes."""
    if _voters(view) == {gone.name}:
        raise Conflict(
            f"{gone.name} is the only server with a vote, so it cannot be removed",
            remedy=f"`orbctl server replace {gone.name} NAME=HOST` moves the cluster to another",
        )


def consequence(view: StatusView, gone: ServerView) -> str:
    """What the removal of a server means."""
    state = "answers and will stop" if gone.healthy else "does not answer"
    left = may_fail(view, 0 if gone.role == "learner" else -1, gone.name)
    return f"{gone.name} {state}; {left}. To add it again, start it with an empty folder."


def is_needed(view: StatusView, name: str) -> bool:
    """Whether the server answers, and the other voters alone would have no majority that does."""
    able = answering(view) & _voters(view)
    return name in able and 2 * (len(able) - 1) <= len(_voters(view)) - 1
