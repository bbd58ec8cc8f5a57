"""Leadership handed over: a planned stop, or a preferred leader (thesis 3.10)."""

from iotdb_cluster.cluster.raft.effects import Refusal, Refused
from iotdb_cluster.cluster.raft.messages import AppendRequest, HeartbeatAnswer, TimeoutNow, Verdict, VoteRequest
from iotdb_cluster.cluster.raft.transfer_target import META_WAIT_MS
from iotdb_cluster.types.identity import NodeId
from tests.cluster.raft.group import Group, members, refusals, sent


def led(*voters: int, **options: object) -> Group:
    group = Group(*voters, **options)  # type: ignore[arg-type]
    group.elect(1)
    group.beat(1)
    group.forget()
    return group


def test_the_target_is_caught_up_first_and_then_told_to_campaign() -> None:
    group = led(1, 2, 3)
    group.propose(1, "a")
    group.lose(1, 2, AppendRequest)
    group.transfer(1, 2)
    assert [] == sent(group.members[1].effects, TimeoutNow)
    group.beat(1)
    group.beat(1)
    assert [NodeId(2)] == [send.to for send in sent(group.members[1].effects, TimeoutNow)]
    assert group[2].is_leader
    assert 2 == group[2].term


def test_voters_ignore_that_the_old_leader_is_still_alive() -> None:
    group = led(1, 2, 3)
    group.transfer(1)
    group.settle()
    assert [2] == [n for n in (1, 2, 3) if group[n].is_leader]  # the best follower; of equals the lower number


def test_the_best_follower_is_the_one_with_the_longest_match_that_answers() -> None:
    group = led(1, 2, 3)
    group.propose(1, "a")
    group.deliver(1, 3, AppendRequest)
    group.lose(1, 2)
    group.transfer(1)
    group.settle()
    assert group[3].is_leader


def test_proposals_are_refused_during_a_transfer_and_accepted_after_a_failed_one() -> None:
    group = led(1, 2, 3)
    group.crash(2)
    group.transfer(1, 2)
    assert [Refused("write", Refusal.NOT_LEADER, None)] == group.propose(1, "a")
    for _ in range(11):
        group.beat(1)
    assert group[1].is_leader
    assert [] == refusals(group.propose(1, "a"))


def test_a_transfer_ends_if_its_target_cannot_be_reached() -> None:
    group = led(1, 2, 3)
    group.transfer(1, 2)
    group.lose(1, 2, TimeoutNow)
    assert not group[1].is_handing_over
    assert [] == refusals(group.propose(1, "a"))


def test_leadership_needs_another_voter_to_go_to() -> None:
    group = led(1, 2, 3, learners=[4])
    for target in (4, 9, 1):
        group.transfer(1, target)
        assert not group[1].is_handing_over
    assert [] == group.transfer(2, 3)
    alone = led(1)
    alone.transfer(1)
    assert not alone[1].is_handing_over


def test_a_timeout_now_of_an_earlier_term_is_refused() -> None:
    group = led(1, 2, 3)
    group.transfer(1, 2)
    (call,) = group.under_way(1, 2, TimeoutNow)
    group.elect(3, 2, 3)
    group.beat(3)
    group.request(call)
    assert (2, 3) == (group[2].term, group[2].leader)


def test_the_leader_commits_its_entries_before_it_tells_the_target_to_campaign() -> None:
    group = led(1, 2, 3, 4, 5)
    group.propose(1, "a")
    group.transfer(1, 2)
    group.deliver(1, 2, AppendRequest)
    assert [] == offers(group)
    group.deliver(1, 3, AppendRequest)
    assert (["a"], [(2, None)]) == (group.texts(1), offers(group))


# ---- meta logs that lag ----


def with_lagging(*lagging: int, voters: tuple[int, ...] = (1, 2, 3)) -> Group:
    """Member 1 leads. These members have applied the meta log up to 8, all others up to 9."""
    group = led(*voters)
    group.apply_meta(9, *(number for number in voters if number not in lagging))
    group.apply_meta(8, *lagging)
    return group


def offers(group: Group) -> list[tuple[int, int | None]]:
    """The target and the meta index of each TimeoutNow of member 1."""
    sends = sent(group.members[1].effects, TimeoutNow)
    return [(send.to, send.message.meta_applied) for send in sends if isinstance(send.message, TimeoutNow)]


def leaders(group: Group) -> list[tuple[int, int]]:
    """Each running leader, with its term."""
    return [(n, each.raft.term) for n, each in group.members.items() if each.is_up and each.raft.is_leader]


def test_a_target_that_lags_waits_and_then_declines_in_its_term() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    call = group.deliver(1, 2, TimeoutNow)
    group.wait(META_WAIT_MS - 1, 2)
    assert call.answer is None
    group.wait(1, 2)
    assert HeartbeatAnswer(Verdict.META_LOG_STALE, 1, group[2].last_id) == call.answer
    group.answer(call)
    assert [1, 1, 1] == [group[number].term for number in (1, 2, 3)]
    assert [] == refusals(group.propose(1, "a"))


def test_a_target_that_catches_up_while_it_waits_takes_over() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    group.run(META_WAIT_MS // 2)
    group.apply_meta(9, 2)
    group.run(10)
    assert [(2, 2)] == leaders(group)


def test_a_target_that_waits_does_not_campaign_once_the_leader_has_given_up_and_appends() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    group.deliver(1, 2, TimeoutNow)
    group.lose(1, 2, TimeoutNow)
    group.propose(1, "a")
    group.settle()
    group.apply_meta(9, 2)
    assert ([], [(1, 1)]) == (sent(group.members[2].effects, VoteRequest), leaders(group))


def test_a_target_that_waits_answers_when_another_term_begins() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    call = group.deliver(1, 2, TimeoutNow)
    group.receive(2, VoteRequest(2, NodeId(3), group[3].last_id, handover=True))
    assert HeartbeatAnswer(Verdict.STALE_TERM, 2, group[2].last_id) == call.answer


def test_a_second_request_ends_the_wait_for_the_first() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    call = group.deliver(1, 2, TimeoutNow)
    assert Verdict.AGREE is group.receive(2, TimeoutNow(1, NodeId(1))).verdict
    assert call.answer is not None and Verdict.META_LOG_STALE is call.answer.verdict


def test_the_leader_asks_a_target_that_has_declined_less_and_less_often_and_blocks_no_proposals() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    group.run(2 * META_WAIT_MS)
    asked_at_s = []
    for second in range(1, 33):
        group.run(1_000)
        if sent(group.transfer(1, 2), TimeoutNow):
            asked_at_s.append(second)
        assert [] == refusals(group.propose(1, "a"))
    assert ([1, 3, 7, 15, 23, 31], [(1, 1)]) == (asked_at_s, leaders(group))


def test_a_target_that_has_declined_takes_over_with_the_whole_log_once_it_is_level() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    group.run(2_000)
    group.apply_meta(9, 2)
    group.transfer(1, 2)
    group.propose(1, "a")
    group.deliver(1, 2, TimeoutNow)
    assert (1, True) == (group[2].term, group[1].is_handing_over)
    group.run(100)
    assert ([(2, 2)], ["a"]) == (leaders(group), group.texts(2))


def test_the_best_follower_is_not_one_that_has_just_declined() -> None:
    group = with_lagging(2)
    for _ in range(2):
        group.transfer(1)
        group.run(2 * META_WAIT_MS)
    assert [(3, 2)] == leaders(group)


def test_before_the_upgrade_the_leader_sends_no_meta_index() -> None:
    group = with_lagging(2)
    group.apply_meta(9, 1, targets_may_decline=False)
    group.transfer(1, 2)
    group.settle()
    assert ([(2, None)], [(2, 2)]) == (offers(group), leaders(group))


# ---- a leader that must go ----


def test_a_stopping_leader_prefers_a_level_target() -> None:
    group = with_lagging(2)
    group.stop(1)
    group.run(2 * META_WAIT_MS)
    assert ([(2, 9), (3, None)], [(3, 2)]) == (offers(group), leaders(group))


def test_a_stopping_leader_does_not_ask_a_follower_that_is_known_to_be_behind() -> None:
    group = with_lagging(2)
    group.transfer(1, 2)
    group.run(2 * META_WAIT_MS)
    group.forget()
    group.stop(1)
    group.settle()
    assert ([(3, None)], [(3, 2)]) == (offers(group), leaders(group))


def test_a_stopping_leader_insists_after_two_waits_however_many_followers_lag() -> None:
    group = with_lagging(2, 3, 4, 5, voters=(1, 2, 3, 4, 5))
    group.stop(1)
    group.run(3 * META_WAIT_MS)
    assert ([(2, 9), (3, 9), (4, None)], [(4, 2)]) == (offers(group), leaders(group))


def test_a_stopping_leader_returns_to_a_follower_that_lags_if_the_other_one_stops_too() -> None:
    group = with_lagging(2)
    group.stop(3)
    group.stop(1)
    group.run(2 * META_WAIT_MS)
    assert ([(2, 9), (3, None), (2, None)], [(2, 2)]) == (offers(group), leaders(group))


def test_a_stopping_leader_passes_over_a_follower_that_is_down() -> None:
    group = led(1, 2, 3)
    group.crash(2)
    group.stop(1)
    group.run(10)
    assert [(3, 2)] == leaders(group)


def test_a_stop_during_a_hand_over_tells_no_second_follower_to_campaign() -> None:
    group = led(1, 2, 3)
    group.transfer(1, 3)
    group.stop(1)
    group.settle()
    assert ([(3, None)], [(3, 2)]) == (offers(group), leaders(group))


def test_a_stopping_leader_without_a_next_leader_finishes_its_entries_and_appends_no_more() -> None:
    group = led(1, 2, 3)
    group.propose(1, "a")
    for number in (3, 2, 1):
        group.stop(number)
    group.settle()
    assert ([(1, 1)], False, ["a"]) == (leaders(group), group[1].seeks_next_leader, group.texts(1))
    assert ["NOT_LEADER"] == refusals(group.propose(1, "b"))


def test_the_single_voter_of_a_group_takes_proposals_while_it_stops() -> None:
    group = led(1)
    group.stop(1)
    group.propose(1, "a")
    assert ["a"] == group.texts(1)


def test_a_stopping_member_does_not_campaign() -> None:
    group = led(1, 2, 3)
    group.crash(1)
    group.stop(2)
    group.run(2_000)
    assert ([], [(3, 2)]) == (sent(group.members[2].effects, VoteRequest), leaders(group))


def test_a_candidate_that_wins_while_it_stops_hands_over_at_once() -> None:
    group = led(1, 2, 3)
    group.transfer(1, 2)
    group.deliver(1, 2, TimeoutNow)
    group.stop(2)
    group.run(10)
    assert [(1, 3)] == leaders(group)


def test_a_removed_leader_leads_until_a_next_leader_has_accepted() -> None:
    group = with_lagging(2)
    group.change(1, members([2, 3]))
    group.run(META_WAIT_MS // 2)
    assert [(1, 1)] == leaders(group)
    group.run(META_WAIT_MS)
    assert [(3, 2)] == leaders(group)
