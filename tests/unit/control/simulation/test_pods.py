"""A simulated pod's status and events, step by step on a manual clock."""

from __future__ import annotations

import math
from typing import Any

import pytest
from msgspec.structs import replace

from steersman.clock import ManualClock
from steersman.types.core import Container, ContainerStatus, Pod, PodStatus
from steersman_control.simulation.pods.host import Behavior, Host
from steersman_control.simulation.pods.pod import SimulatedPod

SIDECAR = {"name": "proxy", "image": "proxy", "restartPolicy": "Always"}
INIT = {"name": "setup", "image": "setup"}


class Scene(Host):
    """One pod, whose containers behave as `behaviors` says by their names."""

    enforces_deadlines = True
    waits_for_gates = True

    def __init__(self, behaviors: dict[str, Behavior] | None = None, **spec: Any) -> None:
        self.manual_clock = ManualClock()
        super().__init__(self.manual_clock)
        self.behaviors = behaviors or {}
        metadata = {"name": "web", "namespace": "shop", "uid": "u"}
        self.pod = Pod.from_dict(
            {"metadata": metadata, "spec": {"containers": [{"name": "app", "image": "app"}], **spec}}
        )
        self.simulated = SimulatedPod(self.pod, self, ip="10.244.0.2", host_ip="192.0.2.1")
        self.events: list[tuple[str, str]] = []
        self.next_at = math.inf

    def behavior(self, pod: Pod, container: Container, run: int) -> Behavior:
        return self.behaviors.get(container.name) or super().behavior(pod, container, run)

    def run(self, seconds: float = 0.0) -> PodStatus:
        """Take every step that is due within `seconds`, and return the last status."""
        end = self.clock.monotonic() + seconds
        while True:
            step = self.simulated.advance(self.pod, self)
            self.events += [(event.container, event.reason) for event in step.events]
            self.next_at = step.next_at
            self.manual_clock.advance(min(step.next_at, end) - step.now)
            if step.next_at > end:
                return PodStatus.from_dict(self.simulated.status(step))

    def app(self, seconds: float = 0.0) -> ContainerStatus:
        return self.run(seconds).container_statuses[0]

    def delete(self, grace_s: int = 30) -> None:
        metadata = replace(self.pod.metadata, deletion_timestamp="now", deletion_grace_period_seconds=grace_s)
        self.pod = replace(self.pod, metadata=metadata)

    def containers_with(self, reason: str) -> list[str]:
        return [container for container, event_reason in self.events if event_reason == reason]


def condition(status: PodStatus, kind: str) -> tuple[str, str]:
    return next((entry.status, entry.reason) for entry in status.conditions if entry.type == kind)


def test_pod_becomes_ready_and_then_needs_no_timer():
    scene = Scene()
    status = scene.run()
    assert (status.phase, status.pod_ip, condition(status, "Ready")) == ("Running", "10.244.0.2", ("True", ""))
    assert scene.next_at == math.inf


def test_containers_start_in_order():
    scene = Scene(initContainers=[SIDECAR, INIT])
    scene.run()
    assert scene.containers_with("Started") == ["proxy", "setup", "app"]


def test_regular_containers_wait_for_a_crashing_init_container():
    status = Scene({"setup": Behavior(run_s=0, exit_code=1)}, initContainers=[INIT]).run(5)
    assert status.phase == "Pending"
    assert status.init_container_statuses[0].state.waiting.reason == "CrashLoopBackOff"
    assert status.container_statuses[0].state.waiting.reason == "PodInitializing"


def test_failed_init_container_fails_a_pod_without_restarts():
    scene = Scene({"setup": Behavior(run_s=0, exit_code=1)}, initContainers=[INIT], restartPolicy="Never")
    assert scene.run().phase == "Failed"


def test_sidecar_does_not_keep_a_pod_from_succeeding():
    status = Scene({"app": Behavior(run_s=1)}, initContainers=[SIDECAR], restartPolicy="Never").run(1)
    assert status.phase == "Succeeded"
    assert status.init_container_statuses[0].state.terminated.exit_code == 0


def test_unready_sidecar_makes_the_pod_unready():
    status = Scene({"proxy": Behavior(ready=False)}, initContainers=[SIDECAR]).run()
    assert (status.phase, condition(status, "Ready")) == ("Running", ("False", "ContainersNotReady"))


@pytest.mark.parametrize(
    ("policy", "exit_code", "phase"),
    [
        ("Never", 0, "Succeeded"),
        ("Never", 1, "Failed"),
        ("OnFailure", 0, "Succeeded"),
        ("OnFailure", 1, "Running"),
        ("Always", 0, "Running"),
    ],
)
def test_restart_policy_decides_the_phase(policy, exit_code, phase):
    assert Scene({"app": Behavior(run_s=1, exit_code=exit_code)}, restartPolicy=policy).run(5).phase == phase


@pytest.mark.parametrize(("seconds", "restarts"), [(9, 1), (10, 2), (29, 2), (30, 3)])
def test_restarts_back_off(seconds, restarts):
    assert Scene({"app": Behavior(run_s=0, exit_code=1)}).app(seconds).restart_count == restarts


def test_changed_behavior_ends_the_back_off():
    scene = Scene({"app": Behavior(run_s=0, exit_code=1)})
    scene.run(1)
    scene.behaviors.clear()
    assert scene.app().ready


def test_rule_restarts_all_containers():
    rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}}
    app = {"name": "app", "image": "app", "restartPolicy": "Never", "restartPolicyRules": [rule]}
    scene = Scene({"app": Behavior(run_s=5, exit_code=42)}, containers=[app], initContainers=[INIT])
    scene.run(6)
    assert scene.containers_with("Started") == ["setup", "app", "setup", "app"]


def test_new_image_restarts_the_container():
    scene = Scene()
    scene.run()
    scene.pod = replace(scene.pod, spec=replace(scene.pod.spec, containers=(Container("app", image="app:2"),)))
    app = scene.app()
    assert (app.image, app.restart_count, app.ready) == ("docker.io/library/app:2", 1, True)


def test_readiness_gate_keeps_the_pod_unready():
    status = Scene(readinessGates=[{"conditionType": "example.com/registered"}]).run()
    assert condition(status, "Ready") == ("False", "ReadinessGatesNotReady")


def test_forecast_assumes_that_readiness_gates_open():
    scene = Scene(readinessGates=[{"conditionType": "example.com/registered"}])
    scene.waits_for_gates = Host.waits_for_gates
    assert condition(scene.run(), "Ready") == ("True", "")


def test_deadline_fails_the_pod():
    scene = Scene(activeDeadlineSeconds=60)
    assert scene.run(59).phase == "Running"
    status = scene.run(1)
    assert (status.phase, status.reason) == ("Failed", "DeadlineExceeded")


def test_sidecars_stop_last_and_in_reverse_order():
    scene = Scene(initContainers=[SIDECAR, SIDECAR | {"name": "logger"}])
    scene.run()
    scene.delete()
    scene.run()
    assert scene.containers_with("Killing") == ["app", "logger", "proxy"]


def test_slow_container_is_killed_after_the_grace_period():
    scene = Scene({"app": Behavior(stop_s=100)})
    scene.run()
    scene.delete(grace_s=10)
    assert scene.app(9).state.running
    assert scene.app(1).state.terminated.exit_code == 137
    assert scene.simulated.stopped


def test_termination_message_falls_back_to_the_log():
    app = {"name": "app", "image": "app", "terminationMessagePolicy": "FallbackToLogsOnError"}
    scene = Scene({"app": Behavior(run_s=0, exit_code=1, log="no database\n")}, containers=[app], restartPolicy="Never")
    assert scene.app().state.terminated.message == "no database\n"


def test_a_resize_beyond_the_node_is_infeasible_until_it_is_withdrawn(monkeypatch):
    scene = Scene(containers=[{"name": "app", "image": "app", "resources": {"requests": {"cpu": "1"}}}])
    monkeypatch.setattr(scene, "allocatable", lambda _: {"cpu": "2"})
    scene.run()
    before = scene.pod
    larger = Container.from_dict({"name": "app", "image": "app", "resources": {"requests": {"cpu": "3"}}})
    scene.pod = replace(before, spec=replace(before.spec, containers=(larger,)))
    assert condition(scene.run(), "PodResizePending") == ("True", "Infeasible")
    assert ("", "ResizeInfeasible") in scene.events
    scene.pod = before
    assert "PodResizePending" not in [entry.type for entry in scene.run().conditions]
