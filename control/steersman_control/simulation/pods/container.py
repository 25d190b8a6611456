"""One simulated container across its restarts: its state, its events and its logs.

Probes and hooks are not run, and succeed unless the host or the container's `Behavior` says otherwise. Restarts have
the kubelet's back-off. It ends early when the behaviour or the image changes, so that a test need not wait for a recovery.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import math
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from steersman.types.core import Container, Probe
from steersman_common.images import reference
from steersman_common.kubelet import backoff
from steersman_common.kubelet.obstacles import Obstacle
from steersman_common.kubelet.obstacles import Step as Stage
from steersman_common.kubelet.phase import is_sidecar
from steersman_common.kubelet.probeports import port_problem
from steersman_common.kubelet.state import ContainerLocal, Running, Terminated, Waiting
from steersman_common.kubelet.status import MAX_LOG_LINES, MAX_LOG_MESSAGE
from steersman_control.simulation.pods.host import Behavior, PodEvent, Step

KILLED: Final = 137  # the exit code after SIGKILL
TERMINATED: Final = 143  # the exit code of a program that does not handle SIGTERM
PULL_ERROR: Final = "the test has made this image unavailable"


class LogLine(NamedTuple):
    time: dt.datetime
    text: str


@dataclass(slots=True)
class Run:
    """One instance of a container.

    Attributes:
        image: the image as the spec names it.
        script: the behaviour's log text that has been printed.
        signalled_at: when the instance got its stop signal.
    """

    id: str
    image: str
    began_at: float
    lines: list[LogLine] = field(default_factory=list)
    script: str = ""
    signalled_at: float | None = None
    ended_at: float | None = None

    def print(self, text: str, time: dt.datetime) -> None:
        """Add whole lines to the log."""
        self.lines += [LogLine(time, line + "\n") for line in text.removesuffix("\n").split("\n")]


class SimulatedContainer:
    """A container's state machine. `runs` has the instances whose logs are kept: the latest, and the one before."""

    def __init__(self, local: ContainerLocal, pod_ip: str, *, init: bool = False, ephemeral: bool = False) -> None:
        self.local = local
        self.runs: list[Run] = []
        self._pod_ip = pod_ip
        self._init = init
        self._ephemeral = ephemeral
        self._crashed_with: Behavior | None = None
        self._pull_failed_at = math.inf
        self._probe_failed = False

    @property
    def running(self) -> bool:
        return isinstance(self.local.state, Running)

    def advance(self, step: Step, spec: Container) -> None:
        """Start the container if it is due, and let it act."""
        if not self.running and not self.local.done:
            self._try_to_start(step, spec)
        if self.running:
            self._supervise(step, spec)

    def stop(self, step: Step, spec: Container, kill_at: float) -> bool:
        """Signal the container, and kill it if it still runs at `kill_at`. Return whether it has stopped."""
        local = self.local
        if not self.running:
            if isinstance(local.state, Waiting) and local.last is not None:
                local.state = local.last  # it was waiting to restart
            return True
        run, behavior = self.runs[-1], step.host.behavior(step.pod, spec, local.restart_count)
        self._print(step, behavior)
        if run.signalled_at is None:
            run.signalled_at = step.now
            self._event(step, "Killing", f"Stopping container {spec.name}")
        exits_at = run.signalled_at + behavior.stop_s
        if not step.has_reached(min(exits_at, kill_at)):
            return False
        if behavior.evict:
            exit_code = behavior.exit_code or KILLED
        elif exits_at > kill_at:
            exit_code = KILLED
        else:  # a server shuts down cleanly, and a task is interrupted
            exit_code = 0 if (spec.restart_policy or step.pod.spec.restart_policy) == "Always" else TERMINATED
        self._exit(step, exit_code)
        return True

    def renew(self, step: Step, why: str) -> None:
        """Replace the running instance, whatever the restart policy."""
        self._event(step, "Killing", why)
        self._exit(step, 0)
        self.local.crashes = 0
        step.repeat()

    def reset(self, step: Step) -> None:
        """Kill the container for a restart of all containers."""
        if self.running:
            self._event(step, "Killing", f"Stopping container {self.local.name} to restart all containers")
            self._exit(step, KILLED, "RestartingAllContainers")
        self.local.done = self.local.ready = False

    # --- starting ---

    def _try_to_start(self, step: Step, spec: Container) -> None:
        local = self.local
        behavior = step.host.behavior(step.pod, spec, local.restart_count + 1 if self.runs else 0)
        if self.runs and (behavior, spec.image) != (self._crashed_with, self.runs[-1].image):
            local.crashes = 0
        if local.crashes and not step.has_reached((self.runs[-1].ended_at or 0) + backoff.restart_delay(local.crashes)):
            if self._wait(backoff.crash_loop(step.pod, spec.name, local.crashes)):
                self._event(step, "BackOff", backoff.crash_loop_event(step.pod, spec.name), warning=True)
            return
        obstacle = step.host.container_obstacle(step.pod, spec, self._pod_ip)
        if obstacle is not None and obstacle.reason == "InvalidImageName":
            if self._wait(Waiting(obstacle.reason, obstacle.message)):
                self._event(step, "InspectFailed", obstacle.message, warning=True)
                self._event(step, "Failed", f"Error: {obstacle.reason}", warning=True)
        elif behavior.pull_error:
            self._fail_to_pull(step, spec)
        elif obstacle is None:
            self._start(step, spec)
        elif self._wait(Waiting(obstacle.reason, obstacle.message)):
            self._event(step, "Failed", f"Error: {obstacle.message}", warning=True)

    def _fail_to_pull(self, step: Step, spec: Container) -> None:
        self._pull_failed_at = min(self._pull_failed_at, step.now)
        if not step.has_reached(self._pull_failed_at + step.host.start_s):
            if self._wait(Waiting("ErrImagePull", PULL_ERROR)):
                self._event(step, "Pulling", f'Pulling image "{spec.image}"')
                self._event(step, "Failed", f'Failed to pull image "{spec.image}": {PULL_ERROR}', warning=True)
                self._event(step, "Failed", "Error: ErrImagePull", warning=True)
            return
        message = f'Back-off pulling image "{spec.image}"'
        if self._wait(Waiting("ImagePullBackOff", f"{message}: ErrImagePull: {PULL_ERROR}")):
            self._event(step, "BackOff", message)
            self._event(step, "Failed", "Error: ImagePullBackOff", warning=True)

    def _wait(self, waiting: Waiting) -> bool:
        """Enter a waiting state. Return False if the container is already in it."""
        local = self.local
        if isinstance(local.state, Terminated):
            local.last = local.state
        is_new, local.state = local.state != waiting, waiting
        return is_new

    def _start(self, step: Step, spec: Container) -> None:
        local = self.local
        if self.runs:
            local.restart_count += 1
        if isinstance(local.state, Terminated):
            local.last = local.state
        local.container_id = _digest(f"{step.pod.uid}/{spec.name}/{local.restart_count}")
        local.image, local.image_id = _image_names(spec.image)
        local.state, local.started = Running(step.timestamp), True
        local.applied, local.applied_pod_level = spec.resources, step.pod.spec.resources
        self.runs = [*self.runs[-1:], Run(local.container_id, spec.image, step.now)]
        self._pull_failed_at, self._probe_failed = math.inf, False
        self._event(step, "Pulled", f'Container image "{spec.image}" already present on machine')
        self._event(step, "Created", f"Created container: {spec.name}")
        self._event(step, "Started", f"Started container {spec.name}")

    # --- running ---

    def _supervise(self, step: Step, spec: Container) -> None:
        run = self.runs[-1]
        behavior = step.host.behavior(step.pod, spec, self.local.restart_count)
        self._print(step, behavior)
        obstacle = step.host.running_obstacle(spec)
        if spec.image != run.image:
            self.renew(step, f"Container {spec.name} definition changed, will be restarted")
        elif obstacle is not None and obstacle.step is Stage.POST_START:
            self._event(step, obstacle.reason, obstacle.message, warning=True)
            self._event(step, "Killing", f"{obstacle.reason}: Stopping container {spec.name}")
            self._finish(step, spec, behavior, KILLED)
        elif step.has_reached(run.began_at + behavior.run_s):
            self._finish(step, spec, behavior, behavior.exit_code)
        else:
            self._probe(step, spec, behavior, obstacle)

    def _probe(self, step: Step, spec: Container, behavior: Behavior, obstacle: Obstacle | None) -> None:
        """Decide whether the running instance has started, and whether it is ready."""
        local = self.local
        local.started = self._has_passed(step, spec, spec.startup_probe)
        has_readiness = not self._ephemeral and (not self._init or is_sidecar(spec))
        is_due = local.started and self._has_passed(step, spec, spec.readiness_probe)
        local.ready = has_readiness and is_due and behavior.ready
        is_explained = spec.readiness_probe is None and behavior.run_s < math.inf  # by its exit
        if obstacle is not None and not self._probe_failed:
            self._event(step, obstacle.reason, obstacle.message, warning=True)
        elif not behavior.ready and not self._probe_failed and not is_explained:
            self._event(step, "Unhealthy", "Readiness probe failed: the test has made it fail", warning=True)
        self._probe_failed = obstacle is not None or not behavior.ready

    def _has_passed(self, step: Step, spec: Container, probe: Probe | None) -> bool:
        if probe is None:
            return True
        if step.host.running_obstacle(spec) is not None and port_problem(spec, probe):
            return False
        if not step.host.delays_probes:
            return True
        delay_s = probe.initial_delay_seconds + (probe.success_threshold - 1) * probe.period_seconds
        return step.has_reached(self.runs[-1].began_at + delay_s)

    def _print(self, step: Step, behavior: Behavior) -> None:
        """Print the part of the behaviour's log that is new."""
        run = self.runs[-1]
        if not run.script.startswith(behavior.log):
            run.print(behavior.log.removeprefix(run.script), step.host.clock.now())
        run.script = behavior.log

    def _finish(self, step: Step, spec: Container, behavior: Behavior, exit_code: int) -> None:
        """Let the instance exit, and decide whether another follows."""
        local, run = self.local, self.runs[-1]
        message = behavior.message
        if not message and exit_code != 0 and spec.termination_message_policy == "FallbackToLogsOnError":
            message = "".join(line.text for line in run.lines[-MAX_LOG_LINES:])[-MAX_LOG_MESSAGE:]
        self._exit(step, exit_code, behavior.reason, message)
        has_initialized = self._init and exit_code == 0 and not is_sidecar(spec)
        restarts = backoff.restarts(spec, step.pod.spec.restart_policy, exit_code)
        local.done = self._ephemeral or has_initialized or not restarts
        local.ready = has_initialized
        if not local.done:
            local.crashes = backoff.crashes_after(local.crashes, step.now - run.began_at)
            self._crashed_with = behavior
            step.repeat()

    def _exit(self, step: Step, exit_code: int, reason: str = "", message: str = "") -> None:
        local = self.local
        assert isinstance(local.state, Running)
        local.state = Terminated(
            exit_code=exit_code,
            reason=reason or ("Error" if exit_code else "Completed"),
            finished_at=step.timestamp,
            started_at=local.state.started_at,
            message=message,
            container_id=local.container_id,
        )
        local.ready = local.started = False
        self.runs[-1].ended_at = step.now

    def _event(self, step: Step, reason: str, message: str, *, warning: bool = False) -> None:
        step.events.append(PodEvent(reason, message, warning, self.local.name))


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _image_names(image: str) -> tuple[str, str]:
    """Return the image's full name and its ID, as a runtime reports them."""
    try:
        parsed = reference.parse(image)
    except reference.ImageNameError:
        return image, ""
    return str(parsed), f"{parsed.repository}@{parsed.digest or 'sha256:' + _digest(str(parsed))}"
