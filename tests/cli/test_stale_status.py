"""`status --stale` is for outages, which people watch."""

from cli.client import Client


def test_a_watched_status_asks_for_nothing_that_needs_a_majority(orbctl, cluster, monkeypatch):
    watch = Client.watch_status

    async def first_only(client, **options):
        yield await anext(watch(client, **options))

    monkeypatch.setattr(Client, "watch_status", first_only)
    assert orbctl("status", "--stale", "-w").exit_code == 0
    assert {one.stale for one in (*cluster.asked("Watch"), *cluster.asked("Get"))} == {True}
