"""The runtime's turn: what it takes together."""

from collections.abc import Sequence

import pytest

from iotdb_cluster.cluster.raft.events import Event, Persisted, Propose, ReadIndex, Tick, TransferLeadership
from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.cluster.replication.waiting import NotLeader, Proposal
from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.pending import Pending
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import EntryId, GroupId

GROUP = GroupId(7)


class Clock:
    def now_ms(self) -> int:
        return 1_000

    def wall_ns(self) -> int:
        return 10**9


class IdleJournal:
    """A log to which nothing is saved."""

    unsynced_bytes = 0

    def maintain(self, now_ms: int) -> bool:
        return False


class Member:
    """Notes what it is stepped."""

    group = GROUP
    next_deadline_ms = 2_000

    def __init__(self) -> None:
        self.should_batch = False
        self.stepped: list[Event] = []
        self.looks = 0

    def step_all(self, events: Sequence[Event], now_ms: int) -> None:
        self.stepped += events

    def after_turn(self, now_ms: int) -> None:
        self.looks += 1


def proposal(text: str) -> Proposal:
    """One payload."""
    return Proposal((Payload(EntryKind.PHYSICAL_PLAN, text.encode()),), (None,))


def proposed(member: Member) -> list[list[bytes]]:
    """The bodies of each `Propose`."""
    return [[payload.body for payload in event.payloads] for event in member.stepped if isinstance(event, Propose)]


@pytest.fixture
def member() -> Member:
    return Member()


@pytest.fixture
def runtime(member: Member) -> Runtime:
    runtime = Runtime(clock=Clock(), journal=IdleJournal(), wake=lambda: None)  # type: ignore[arg-type]
    runtime.add(member)
    return runtime


def test_everything_that_was_proposed_since_the_last_turn_is_one_step(runtime: Runtime, member: Member) -> None:
    runtime.propose(GROUP, proposal("a"))
    runtime.propose(GROUP, proposal("b"))
    runtime.turn()
    assert [[b"a", b"b"]] == proposed(member)


def test_proposals_are_gathered_over_turns_until_the_member_has_a_use_for_them(
    runtime: Runtime, member: Member
) -> None:
    member.should_batch = True
    runtime.propose(GROUP, proposal("a"))
    runtime.turn()
    runtime.propose(GROUP, proposal("b"))
    runtime.turn()
    assert [] == proposed(member)
    member.should_batch = False
    runtime.turn()
    runtime.turn()
    assert [[b"a", b"b"]] == proposed(member)


def test_members_clean_up_after_turns_that_did_more_than_read(runtime: Runtime, member: Member) -> None:
    looks = []
    for events in ([ReadIndex("a"), ReadIndex("b")], [ReadIndex("c"), TransferLeadership()], []):
        for event in events:
            runtime.post(GROUP, event)
        before = member.looks
        runtime.turn()
        looks.append(member.looks - before)
    assert [0, 1, 0] == looks
    assert 4 == len(member.stepped)


def test_gathered_proposals_are_refused_when_the_member_goes(runtime: Runtime, member: Member) -> None:
    member.should_batch = True
    waiting = proposal("a")
    runtime.propose(GROUP, waiting)
    runtime.turn()
    runtime.call_soon(lambda: runtime.remove(GROUP))
    runtime.turn()
    assert isinstance(waiting.pending.error, NotLeader)


def test_whoever_waits_for_a_member_that_has_gone_is_told_so(runtime: Runtime) -> None:
    """A read that came while the node left the group once waited for its whole time, with the call that needed it."""
    tokens: list[Pending[object]] = [Pending(), Pending()]
    runtime.call_soon(lambda: runtime.remove(GROUP))
    runtime.post(GROUP, ReadIndex(tokens[0]))
    runtime.turn()
    runtime.post(GROUP, ReadIndex(tokens[1]))
    runtime.turn()
    assert [NotLeader] * 2 == [type(token.error) for token in tokens]


def test_members_change_only_in_a_turn(runtime: Runtime, member: Member) -> None:
    runtime.turn()
    with pytest.raises(AssertionError, match="in a turn"):
        runtime.remove(GROUP)
    assert (member,) == runtime.members()


def test_what_waits_is_stepped_before_timers(runtime: Runtime, member: Member) -> None:
    """After a pause the heartbeat that came meanwhile counts before the election time-out that passed meanwhile."""
    member.next_deadline_ms = 1_000
    runtime.post(GROUP, ReadIndex("a"))
    runtime.turn()
    assert [ReadIndex, Tick] == [type(event) for event in member.stepped]


def test_an_event_that_nobody_awaits_waits_for_the_next_turn(member: Member) -> None:
    wakes: list[str] = []
    runtime = Runtime(clock=Clock(), journal=IdleJournal(), wake=lambda: wakes.append("wake"))  # type: ignore[arg-type]
    runtime.add(member)
    runtime.post_late(GROUP, ReadIndex("late"), lambda: False)
    assert ([], False) == (wakes, runtime.backlog)
    runtime.post(GROUP, ReadIndex("next"))
    runtime.turn()
    assert [ReadIndex("late"), ReadIndex("next")] == member.stepped


def test_an_event_that_a_turn_makes_awaited_causes_another_turn(runtime: Runtime, member: Member) -> None:
    """It came while the turn was running, so nobody else would look at it."""
    runtime.call_soon(lambda: runtime.post_late(GROUP, ReadIndex("late"), lambda: member.looks > 0))
    assert 0 == runtime.turn()
    runtime.turn()
    assert [ReadIndex("late")] == member.stepped


def test_callers_are_answered_at_the_end_of_the_turn(runtime: Runtime, member: Member) -> None:
    applied = proposal("a")
    seen: list[bool] = []
    runtime.after_turns(lambda now_ms: seen.append(applied.pending.done))
    runtime.call_soon(lambda: runtime.answer_after_turn(GROUP, [applied]))
    runtime.turn()
    assert ([False], True) == (seen, applied.pending.done)


class SavingJournal(IdleJournal):
    """A log whose syncs are noted in `done`, or fail."""

    def __init__(self, done: list[str]) -> None:
        self._done = done
        self.fails = False

    def sync(self) -> None:
        if self.fails:
            raise StorageFailure("sync", "raft/1.log")
        self._done.append("sync")
        self.unsynced_bytes = 0


class SavingMember(Member):
    """Saves an entry, and says something once that is durable, for each event but `Persisted`."""

    next_deadline_ms = 1_000

    def __init__(self, group: int, runtime: Runtime, journal: SavingJournal, done: list[str]) -> None:
        super().__init__()
        self.group = GroupId(group)
        self._runtime, self._journal, self._done = runtime, journal, done

    def step_all(self, events: Sequence[Event], now_ms: int) -> None:
        for event in events:
            self._done.append(f"{type(event).__name__} {self.group}")
            if not isinstance(event, Persisted):
                self._journal.unsynced_bytes += 1
                self._runtime.entries_saved(self.group, EntryId(1, 1))
                self._runtime.after_sync(lambda: self._done.append(f"said {self.group}"))


@pytest.fixture
def saving() -> tuple[Runtime, SavingJournal, list[str]]:
    """Two groups with something to do, both due by time."""
    done: list[str] = []
    journal = SavingJournal(done)
    runtime = Runtime(clock=Clock(), journal=journal, wake=lambda: None)  # type: ignore[arg-type]
    for group in (7, 8):
        runtime.add(SavingMember(group, runtime, journal, done))
        runtime.post(GroupId(group), ReadIndex("a"))
    return runtime, journal, done


def test_one_sync_serves_all_groups_before_the_effects_that_need_it(
    saving: tuple[Runtime, SavingJournal, list[str]],
) -> None:
    runtime, _, done = saving
    runtime.turn()
    # A tick sends heartbeats: they wait for no disk.
    assert ["ReadIndex 7", "ReadIndex 8", "Tick 7", "Tick 8", "sync"] == done[:5]
    assert ["said 7", "said 8", "said 7", "said 8", "Persisted 7", "Persisted 8"] == done[5:]


def test_after_a_failed_sync_nothing_is_answered(saving: tuple[Runtime, SavingJournal, list[str]]) -> None:
    runtime, journal, done = saving
    journal.fails = True
    with pytest.raises(StorageFailure):
        runtime.turn()
    assert [] == [each for each in done if each.startswith(("said", "Persisted"))]
