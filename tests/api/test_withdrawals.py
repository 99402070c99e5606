"""Withdrawals count as soon as they are in the log."""

from controlplane.api.withdrawals import Withdrawals
from controlplane.state.codec import encode_entry
from controlplane.state.commands import Entry, ForgetUser, SetSecret
from controlplane.state.tables import State
from tests.dispatcher.fake_log import FakeLog


class Behind(FakeLog):
    entries = ()

    def unapplied(self):
        return self.entries

    def hold(self, *entries):
        self.entries = entries
        self.become(last=(1, self.now.last[1] + 1))


def entry(command, now=50_000):
    return encode_entry(Entry(command=command, now=now, author="user:bob"))


def refused(withdrawals):
    """Which of an older and a newer certificate of ann, and an older one of bob, are refused."""
    asked = (("ann", 40_000), ("ann", 60_000), ("bob", 40_000))
    return [withdrawals.refuses(user, lambda at=at: at) for user, at in asked]


def test_a_withdrawal_counts_while_it_is_in_the_log():
    log = Behind()
    withdrawals = Withdrawals(State(), log)
    before = refused(withdrawals)
    log.hold(entry(ForgetUser(user="ann")))
    meanwhile = refused(withdrawals)
    log.hold()  # another leader has replaced the entry
    assert (before, meanwhile, refused(withdrawals)) == ([False] * 3, [True, False, False], before)


def test_other_entries_that_mention_the_command_hide_no_withdrawal():
    log, secret = Behind(), SetSecret(environment="default", name="a", content=b"ForgetUser")
    log.hold(b"ForgetUser, damaged", entry(secret), entry(ForgetUser(user="ann")))
    assert refused(Withdrawals(State(), log)) == [True, False, False]


def test_a_clock_that_is_behind_spares_no_certificate():
    log, state = Behind(), State()
    state.latest = 50_000
    log.hold(entry(ForgetUser(user="ann"), now=10_000))
    assert refused(Withdrawals(state, log)) == [True, False, False]
