"""Agents that send no reports about the container network, and what users are told of them."""

from typing import Final

from orb.work import NodeFacts

FIRST_RELEASE: Final = "the agent runs Orb 0.1, so proxies forward connections: upgrade it"
WITHOUT_PROXY: Final = (
    '`proxy = "off"` of the agent keeps it out, so its calls to other nodes are not encrypted: '
    "remove that option, and restart the agent and the services there"
)


def is_without_proxy(facts: NodeFacts) -> bool:
    """Whether an agent since 0.2 has an engine, and its proxy is switched off. One that only lacks
    HAProxy still asks for blocks."""
    return facts.runtime == "docker" and bool(facts.machine) and not (facts.proxy or facts.blocks)
