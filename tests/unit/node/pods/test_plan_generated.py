"""Generated pods start and stop in the kubelet's order, at whichever step the agent is restarted.

Each seed's pod runs once undisturbed, and then once for each step of that run. The rules are checked against what
happened in the runtime, and use nothing of the agent's plan.
"""

from __future__ import annotations

import math
from pathlib import Path

import pytest

from tests.support import depth
from tests.unit.node.pods.scripted import Scenario, Script, ScriptedNode, ScriptedRuntime, generate


def first(runtime: ScriptedRuntime, event: str, script: Script) -> float:
    return min(runtime.times(event, script.name), default=math.inf)


def hook_end(runtime: ScriptedRuntime, hook: str, script: Script) -> float:
    """Return when the last run of a hook ended."""
    events = [(time, event) for time, event, name in runtime.history if name == script.name and event.startswith(hook)]
    return events[-1][0] if events and events[-1][1].endswith("ended") else math.inf


def check_status(node: ScriptedNode) -> None:
    running = {container.key.container for container in node.runtime._containers.values() if container.running}
    status = node.worker.status()
    for entry in (*status.get("initContainerStatuses", ()), *status["containerStatuses"]):
        if "running" in entry["state"] or (entry["ready"] and not entry["name"].startswith("init")):
            assert entry["name"] in running, "a container that does not run is reported as running or ready"
    if status["phase"] in ("Succeeded", "Failed"):
        assert not running, "a finished pod has a running container"


def passed_at(runtime: ScriptedRuntime, script: Script) -> float:
    """Return when a container stopped holding back the next one."""
    started, exited = first(runtime, "start", script), first(runtime, "exit", script)
    hooked = started if script.post_start is None else hook_end(runtime, "postStart", script)
    if script.role == "sidecar":
        return max(hooked, started + (script.startup_probe or 0))
    if script.role == "init" or (script.post_start is not None and script.post_start_fails):
        return exited
    return min(hooked, exited)


def check_start(scenario: Scenario, runtime: ScriptedRuntime) -> None:
    due = 0.0
    for script in (script for script in scenario.scripts if script.has_image):
        starts = runtime.times("start", script.name)
        assert len(starts) <= 1, f"{script.name} was restarted"
        assert all(start >= due for start in starts), f"{script.name} started before its turn"
        assert starts == [due] or due >= scenario.deleted_at, f"{script.name} did not start at its turn"
        if starts and script.post_start is not None:
            assert runtime.times("postStart", script.name), f"the postStart hook of {script.name} was skipped"
        due = max(due, passed_at(runtime, script))


def check_stop(scenario: Scenario, runtime: ScriptedRuntime, script: Script, *, restarts: int) -> None:
    mains = [other for other in scenario.scripts if other.role == "main"]
    began = min(scenario.deleted_at, max(first(runtime, "exit", main) for main in mains))
    deadline = began + max(1, scenario.grace)
    hook_failed_at = hook_end(runtime, "postStart", script) if script.post_start_fails else math.inf
    has_own_stop = hook_failed_at <= began
    if has_own_stop:
        began, deadline = hook_failed_at, hook_failed_at + scenario.grace
    signalled, killed, exited = (first(runtime, event, script) for event in ("signal", "kill", "exit"))
    assert exited <= deadline + 2 + restarts, f"the grace period of {script.name} was extended"
    assert killed >= max(deadline, signalled + 2), f"the grace period of {script.name} was cut"
    assert len(runtime.times("signal", script.name)) <= 1 + restarts
    if signalled == math.inf:
        return
    due = began
    if script.post_start is not None:
        due = max(due, min(began + scenario.grace / 2, hook_end(runtime, "postStart", script)))
    if script.pre_stop is not None and deadline > began:
        assert first(runtime, "preStop", script) == due, f"the preStop hook of {script.name} did not begin on time"
        due = max(runtime.times("preStop ended", script.name), default=math.inf)
    if script.role == "sidecar":
        later = scenario.scripts[scenario.scripts.index(script) + 1 :]
        due = max(
            [due, *(time for other in later if other.role != "init" for time in runtime.times("exit", other.name))]
        )
    assert signalled >= min(due, deadline), f"{script.name} got its signal too early"
    assert signalled <= min(due, deadline + restarts), f"{script.name} got its signal too late"


async def run(root: Path, scenario: Scenario, dies_at: int | None) -> int:
    """Play and check a scenario, and return its number of steps."""
    node = ScriptedNode(root / str(dies_at), scenario, dies_at)
    try:
        await node.play(lambda: check_status(node))
        assert node.worker.torn_down, "the pod did not end"
        check_start(scenario, node.runtime)
        for script in scenario.scripts:
            if node.runtime.times("start", script.name):
                check_stop(scenario, node.runtime, script, restarts=int(dies_at is not None))
    except AssertionError as error:
        error.add_note(f"{scenario}\nThe agent died at step {dies_at}.\n{node.runtime.history}")
        raise
    return node.runtime.steps


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", depth.seeds(40))
async def test_the_order_holds_when_the_agent_is_restarted_at_any_step(tmp_path: Path, seed: int) -> None:
    scenario = generate(seed)
    for step in range(await run(tmp_path, scenario, None)):
        await run(tmp_path, scenario, step + 1)


@pytest.mark.parametrize("seed", range(30))
async def test_a_pod_starts_and_stops_in_order(tmp_path: Path, seed: int) -> None:
    await run(tmp_path, generate(seed), None)
