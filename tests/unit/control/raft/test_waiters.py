"""The callers that wait for a read index or for the outcome of a proposal."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest
from prometheus_client import CollectorRegistry

from steersman.clock import ManualClock, SeededEntropy
from steersman_control.raft.barriers import ASK_AGAIN_TICKS, Barriers
from steersman_control.raft.interface import BusyError
from steersman_control.raft.messages import Entry
from steersman_control.raft.metrics import RaftMetrics
from steersman_control.raft.proposals import Proposals


@pytest.fixture
def registry():
    return CollectorRegistry()


@pytest.fixture
def barriers(registry):
    return Barriers(SeededEntropy(1), RaftMetrics(registry))


def counts(registry, name, *results):
    return [registry.get_sample_value(f"steersman_raft_{name}_total", {"result": result}) for result in results]


def ask(barriers):
    """Return the context of the request that is sent now, if any."""
    core = Mock()
    barriers.ask(core)
    return core.read_index.call_args.args[0] if core.read_index.called else None


def add(barriers):
    return barriers.add(asyncio.get_running_loop())


async def test_a_later_caller_is_not_served_by_an_earlier_request(barriers):
    first = add(barriers)
    context = ask(barriers)
    second = add(barriers)
    assert ask(barriers) is None
    barriers.confirmed(context, 5, applied=6)
    barriers.confirmed(context, 5, applied=6)
    assert (first.result(), second.done()) == (6, False)
    barriers.confirmed(ask(barriers), 7, applied=7)
    assert (second.result(), barriers.due) == (7, False)


async def test_each_caller_waits_until_its_own_index_is_applied(barriers, registry):
    callers = []
    for index in (5, 6, 7):
        callers.append(add(barriers))
        barriers.confirmed(ask(barriers), index, applied=4)
    callers[0].cancel()
    barriers.applied(6)
    assert (callers[1].result(), callers[2].done()) == (6, False)
    barriers.applied(8)
    assert (callers[2].result(), counts(registry, "barriers", "confirmed")) == (8, [2])


async def test_a_request_is_repeated_under_a_new_number_and_the_old_answer_is_ignored(barriers):
    caller, contexts = add(barriers), [ask(barriers)]
    for _ in range(2):
        *early, context = [barriers.tick() or ask(barriers) for _ in range(ASK_AGAIN_TICKS)]
        assert (early, context in (None, *contexts)) == ([None] * (ASK_AGAIN_TICKS - 1), False)
        contexts.append(context)
    barriers.ask_again()
    assert ask(barriers) not in (None, *contexts)
    barriers.confirmed(contexts[-1], 1, applied=1)
    assert not caller.done()


async def test_a_failure_reaches_the_callers_at_every_stage(barriers, registry):
    callers = [add(barriers)]
    barriers.confirmed(ask(barriers), 9, applied=1)
    callers += [add(barriers), add(barriers)]
    ask(barriers)
    callers.append(add(barriers))
    callers.pop(1).cancel()
    barriers.fail("stopped")
    assert ([str(caller.exception()) for caller in callers], counts(registry, "barriers", "refused")) == (
        ["stopped"] * 3,
        [3],
    )
    add(barriers)
    assert ask(barriers) is not None


async def test_only_an_entry_of_the_proposals_term_is_its_result(registry):
    clock, loop = ManualClock(), asyncio.get_running_loop()
    proposals = Proposals(clock, RaftMetrics(registry))
    cancelled, applied, overwritten = (proposals.add(data, loop) for data in (b"a", b"b", b"c"))
    proposals.offer(Mock(term=2, propose=lambda datas: {(b"a", b"b", b"c"): 5}[tuple(datas)]))
    cancelled.cancel()
    clock.advance(3)
    for index, term in ((4, 2), (5, 2), (6, 2), (7, 3)):
        proposals.resolve(Entry(index, term, b""), index)
    error = overwritten.exception()
    assert (applied.result(), str(error), error.uncertain) == (
        6,
        "the proposal was overwritten by an entry from a new leader",
        False,
    )
    assert (counts(registry, "proposals", "applied", "refused"), proposals.term) == ([1, 1], 2)
    assert registry.get_sample_value("steersman_raft_commit_seconds_sum") == 3


async def test_only_a_proposal_in_the_log_has_an_uncertain_outcome(registry):
    proposals, loop = Proposals(ManualClock(), RaftMetrics(registry)), asyncio.get_running_loop()
    busy = [proposals.add(b"", loop) for _ in range(2)]
    proposals.offer(Mock(propose=Mock(side_effect=BusyError("busy"))))
    assert [str(outcome.exception()) for outcome in busy] == ["busy"] * 2
    outcomes = proposals.add(b"", loop), proposals.track(5, 2, loop)
    assert proposals.term == 2
    proposals.fail("deposed", "b")
    errors = [(str(error), error.leader, error.uncertain) for error in (outcome.exception() for outcome in outcomes)]
    assert errors == [("deposed", "b", False), ("deposed: the proposal may still be committed", "b", True)]
    assert (counts(registry, "proposals", "refused", "uncertain"), proposals.term) == ([3, 1], 0)


async def test_a_restarted_member_does_not_reuse_the_contexts_of_its_last_process():
    contexts = []
    for seed in (1, 2):
        barriers = Barriers(SeededEntropy(seed), RaftMetrics(CollectorRegistry()))
        add(barriers)
        contexts.append(ask(barriers))
    assert abs(contexts[0] - contexts[1]) > 1 << 32
