from __future__ import annotations

from dataclasses import replace

import pytest

from steersman.types import EndpointSlice
from steersman.types.proxy import ASLEEP, STOPPED
from steersman_node.envoy import endpoints
from steersman_node.envoy.availability import BackendState, Observation
from steersman_node.envoy.holding import Phase
from steersman_node.envoy.probes import Outcome
from steersman_node.envoy.waiting import Refusal

POD, NEXT_POD = ("10.0.0.1", 80), ("10.0.0.2", 80)
NO_PODS = Observation(hold=30, workload="", ready=frozenset(), serving=False, pods={})
READY = replace(NO_PODS, ready=frozenset([POD]), serving=True, pods={"first": True})
CRASHED = replace(NO_PODS, pods={"first": False})


def started(observed: Observation) -> BackendState:
    """Return the state that an agent has at time 0, when the ready pods have accepted its probe."""
    state = BackendState(observed, 0)
    state.accepting = observed.ready
    state.update(observed, 0)
    return state


def phase(state: BackendState, observed: Observation, now: float) -> Phase:
    state.update(observed, now)
    return state.phase


@pytest.mark.parametrize("before", [READY, replace(NO_PODS, workload=ASLEEP), replace(NO_PODS, workload=STOPPED)])
def test_limit_counts_from_the_last_ready_pod_the_wake_or_the_start(before: Observation):
    state = started(before)
    assert state.deadline is None
    assert phase(state, NO_PODS, 1000) is Phase.HOLDING
    assert state.deadline == 1030
    assert phase(state, NO_PODS, 1029.9) is Phase.HOLDING
    assert phase(state, NO_PODS, 1030) is Phase.FAILING
    assert (state.verdict, state.deadline) == (Refusal.TIMEOUT, None)


def test_new_agent_holds_for_one_limit():
    state = started(NO_PODS)
    assert (state.phase, state.deadline) == (Phase.HOLDING, 30)


def test_failed_workload_holds_again_when_it_sleeps():
    state = started(NO_PODS)
    assert phase(state, NO_PODS, 30) is Phase.FAILING
    assert phase(state, replace(NO_PODS, workload=ASLEEP), 300) is Phase.HOLDING


def test_crash_loop_does_not_extend_the_limit():
    state = started(NO_PODS)
    assert phase(state, READY, 10) is Phase.HOLDING
    assert phase(state, CRASHED, 20) is Phase.HOLDING
    assert phase(state, READY, 39) is Phase.HOLDING
    assert phase(state, CRASHED, 40) is Phase.FAILING
    assert phase(state, READY, 50) is Phase.FAILING


def test_pods_that_crash_in_turns_do_not_extend_the_limit():
    first = replace(READY, pods={"first": True, "second": False})
    second = replace(READY, ready=frozenset([NEXT_POD]), pods={"first": False, "second": True})
    state = started(NO_PODS)
    state.update(first, 0)
    state.update(second, 0)
    assert phase(state, first, 30) is Phase.FAILING
    assert phase(state, second, 40) is Phase.FAILING


def test_new_pod_starts_the_limit_again_when_it_is_ready_even_at_the_same_address():
    state = started(NO_PODS)
    state.update(READY, 0)
    assert phase(state, CRASHED, 30) is Phase.FAILING
    assert phase(state, replace(NO_PODS, pods={"second": False}), 90) is Phase.FAILING
    release = replace(READY, pods={"second": True})
    assert phase(state, release, 100) is Phase.HOLDING
    assert phase(state, release, 129.9) is Phase.HOLDING
    assert phase(state, release, 130) is Phase.FAILING


def test_pods_are_known_by_uid_or_else_by_address():
    listed = [
        {"addresses": ["10.0.0.1"], "targetRef": {"uid": "first"}, "conditions": {"ready": False, "serving": False}},
        {"addresses": ["10.0.0.2"]},
    ]
    assert endpoints.pods([EndpointSlice.from_dict({"endpoints": listed})]) == {"first": False, "10.0.0.2": True}


def test_rolling_update_switches_the_gate_on_only_if_the_new_pod_refuses():
    state = started(READY)
    replaced = replace(READY, ready=frozenset([NEXT_POD]))
    assert phase(state, replaced, 100) is Phase.FORWARDING
    state.last_probe = Outcome.REFUSED
    assert phase(state, replaced, 100) is Phase.HOLDING


def test_probe_without_an_answer_lets_requests_pass_but_does_not_extend_the_limit():
    state = started(NO_PODS)
    state.last_probe = Outcome.UNKNOWN
    assert phase(state, READY, 10) is Phase.FORWARDING
    assert (state.is_decided, state.verdict) == (True, None)
    assert phase(state, READY, 40) is Phase.FAILING


def test_ready_pod_that_cannot_be_probed_gets_requests():
    assert phase(started(NO_PODS), replace(READY, can_probe=False), 1) is Phase.FORWARDING


def test_terminating_pod_gets_the_requests_only_after_the_limit():
    state = started(READY)
    terminating = replace(NO_PODS, serving=True)
    assert phase(state, terminating, 100) is Phase.HOLDING
    assert not state.is_decided
    state.update(terminating, 130)
    assert state.is_decided
    assert state.verdict is None
