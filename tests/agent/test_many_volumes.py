"""A node has more volumes than it can report, because deleted previews have left theirs."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest

from agent import facts
from agent.facts import MachineFacts, Offer
from agent.runtime.fake import FakeRuntime
from controlplane.dispatcher.checks import checked_facts
from orb.clock import SystemClock
from orb.ids import AppKey, NodeName, ReplicaKey
from orb.volumes import nameless
from orb.work import NodeFacts

OFFER = Offer(name=NodeName("n1"), address="a")
SHOP = AppKey("prod", "shop")
DATA = {"prod.shop.data", f"prod.shop.{nameless(ReplicaKey(*SHOP, 'db', 1), '/data')}"}


class AfterPreviews(FakeRuntime):
    async def facts(self) -> tuple[str, Sequence[str]]:
        return "", (*(f"pr-{number}.shop.data" for number in range(1_000)), *DATA)


def read_by_new_agent(data: Path, *apps: AppKey, times: int = 1) -> NodeFacts:
    runtime = AfterPreviews(SystemClock())
    runtime.outside_volumes = ("company-blog_postgres-data-16",)
    machine = MachineFacts(OFFER, runtime, data, lambda: apps)
    return [checked_facts(asyncio.run(machine.read()), OFFER.name) for _ in range(times)][-1]


def test_those_of_an_app_with_tasks_here_are_reported(tmp_path: Path) -> None:
    read_by_new_agent(tmp_path, *(AppKey(f"pr-{number}", "shop") for number in range(1_000)))
    assert DATA.issubset(read_by_new_agent(tmp_path, SHOP).volumes)


def test_so_are_those_of_a_deleted_app_that_was_here_for_longer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(facts, "USE_EVERY_READS", 1)
    read_by_new_agent(tmp_path, SHOP, times=2)
    read_by_new_agent(tmp_path, *(AppKey(f"pr-{number}", "shop") for number in range(1_000)))
    assert DATA.issubset(read_by_new_agent(tmp_path).volumes)


def test_so_are_those_that_others_have_created(tmp_path: Path) -> None:
    assert read_by_new_agent(tmp_path).outside_volumes == ("company-blog_postgres-data-16",)


def test_anonymous_ones_do_not_hide_the_named_one_of_a_newer_app(tmp_path, monkeypatch) -> None:
    replicas = (ReplicaKey(*SHOP, "web", number) for number in range(1_000))
    volumes = (*(f"prod.shop.{nameless(one, '/cache')}" for one in replicas), "prod.blog.data")

    async def reported(_self):
        return "", volumes

    monkeypatch.setattr(AfterPreviews, "facts", reported)
    monkeypatch.setattr(facts, "USE_EVERY_READS", 1)
    read_by_new_agent(tmp_path, SHOP, times=2)
    assert "prod.blog.data" in read_by_new_agent(tmp_path, SHOP, AppKey("prod", "blog")).volumes
