"""Explains problems of a pod's containers: failed image pulls, crashes and failing probes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from msgspec import UNSET

from steersman.answers import Finding, LogReference
from steersman.clock import parse_time
from steersman.types import Event, Pod
from steersman.types.core import Container, ContainerStateTerminated, ContainerStatus, FileKeySelector
from steersman_common.annotations import JOB_FAILED
from steersman_common.pods import oomkills, podfeatures
from steersman_common.pods.containeroptions import valid_options_of
from steersman_common.pods.devices import DEVICE_UNAVAILABLE
from steersman_common.pods.envfiles import env_file
from steersman_common.pods.references import claim_name
from steersman_common.text.durations import human_duration
from steersman_common.volumes.holds import WAITING_REASONS
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN
from steersman_control.admission import limitranger
from steersman_control.insight.health import Reason, State
from steersman_control.insight.health.cluster import last_seen
from steersman_control.insight.health.containers import (
    EVENT_DELAY_S,
    STABLE_AFTER_S,
    is_about,
    killing_probe,
    of_container,
    probe_kill,
    process_kill,
)
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import errors, mentions
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import (
    NOT_STARTED,
    Explanation,
    Field,
    Grade,
    context,
    finding_of,
    note,
    presumed,
    several,
    symptom,
    wrong,
)
from steersman_control.insight.why.fixes import Fix, advise_check, advise_log, expect_unready, reworded
from steersman_control.insight.why.observe.nodes import devices, outages
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.pods import listeners, probes, pulls
from steersman_control.insight.why.observe.storage import capacity, claims

REDUNDANT_EVENTS: Final = frozenset(("BackOff", "Failed"))  # these events repeat the container's status
SIGNALS: Final = {134: "an abort", 137: "SIGKILL", 139: "a segmentation fault", 143: "SIGTERM"}  # by exit code
DISK_ERROR: Final = re.compile(r"\b(?:space|full|ENOSPC|read-only file|quota)\b", re.IGNORECASE)
EXEC_ERROR: Final = re.compile(r"(?:^|\s)exec(?:ve)?[: ]")  # the runtime's wording
CRASH_CODES: Final = (134, 139)  # the program itself is at fault
STOP_CODES: Final = (137, 143)  # the exit codes for SIGKILL and SIGTERM
RUN_AGAIN: Final = "to run it again, use `steer compose start`"
REBOOT_S: Final = 600  # a container that ended this close to a reboot was stopped by it


def examine(view: View, pod: Pod, workload: str) -> Iterator[Explanation]:
    """Explain the problems of a pod's containers, init containers first.

    `workload` is the object to edit, such as "deployment/web".
    """
    events = view.events(pod.uid, pod.namespace)
    statuses = (
        *((status, True) for status in pod.status.init_container_statuses),
        *((status, False) for status in pod.status.container_statuses),
    )
    specs = {container.name: container for container in (*pod.spec.init_containers, *pod.spec.containers)}
    for status, is_init in statuses:
        container = specs.get(status.name)
        if container is not None:
            explanation = _Container(view, pod, workload, container, status, events, is_init=is_init).explain()
            if explanation is not None:
                yield replace(explanation, has_recovered=status.ready and status.state.running is not None)


class _Container:
    """Explains one container from its spec, status and events."""

    def __init__(
        self,
        view: View,
        pod: Pod,
        workload: str,
        container: Container,
        status: ContainerStatus,
        events: Iterable[Event],
        *,
        is_init: bool,
    ) -> None:
        self.view = view
        self.pod = pod
        self.workload = workload
        self.container = container
        self.status = status
        self.title = f"{'init ' if is_init else ''}container {container.name}"
        self.is_init = is_init
        self.log = LogReference(pod=pod.name, container=container.name)
        self.events = [event for event in events if is_about(event, container.name)]
        self.health = of_container(pod, container, status, cluster_of(view))

    def explain(self) -> Explanation | None:
        """Explain the container's health. A healthy one may still have something to tell."""
        state = self.status.state
        last = self.status.last_state.terminated
        run = state.terminated or last
        if JOB_FAILED in self.pod.metadata.annotations and last is not None and last.exit_code:
            return self.ended(last, "kept crashing")  # the Job's failure may have cut the latest run short
        if self.health.reason is Reason.HEALTHY:
            return None if state.terminated else self._remark()
        if state.waiting is not None and self.health.reason in (Reason.IMAGE_PULL, Reason.CANNOT_START):
            problem = self._held(state.waiting.reason) or self.not_started(state.waiting.reason, state.waiting.message)
        elif state.running is not None and self.health.reason is Reason.NOT_READY:
            problem = self.not_ready()
        elif state.running is not None and self.health.reason is Reason.FAILED:
            problem = devices.unhealthy(self.view, self.pod, self.status)
        elif killed := self._process_killed():
            problem = killed
        else:
            assert run is not None
            problem = self.ended(run, self._phase(run))
        return problem.explaining(self.health)

    def _phase(self, run: ContainerStateTerminated) -> str:
        state = self.status.state
        if state.waiting is not None and state.waiting.reason == "CrashLoopBackOff":
            return "keeps crashing" if run.exit_code else "keeps exiting"
        if state.terminated is None:
            return "keeps restarting"
        if self._stays_exited(run):
            return "has exited"
        return "has terminated" if self.pod.finished else "is restarting"

    def _remark(self) -> Explanation | None:
        last = self.status.last_state.terminated
        if self.status.state.running and self.is_init and self.container.restart_policy != "Always":
            return self._initializing()
        if warning := self._process_killed() or self._failing_liveness():
            return replace(warning, grade=Grade.NOTE)
        if self.status.restart_count and last is not None and not self.status.state.waiting:
            return replace(self.ended(last, self._restarted(last)), grade=Grade.PAST)
        return None

    def _failing_liveness(self) -> Explanation | None:
        """Explain a liveness probe that has failed in this run, but not often enough yet to end the run."""
        probe = self.container.liveness_probe
        if probe is None or self.status.state.running is None:
            return None
        window_s = min(self.running_s, max(EVENT_DELAY_S, probe.period_seconds))
        recent = [event for event in self.events if self.view.seconds_since(last_seen(event)) < window_s]
        failure = probes.last_failure([event for event in recent if event.count > 1], "liveness")
        if not failure:
            return None
        effect = context(f"{probe.failure_threshold} failures in a row restart it")
        failing = self._failed_probe("liveness", failure).behind(
            "has failed its liveness probe", *self._recent_warnings(1)
        )
        return replace(failing, details=(effect,), log=self.log)

    @property
    def running_s(self) -> float:
        running = self.status.state.running
        return self.view.seconds_since(running.started_at) if running is not None else 0.0

    def _interruption(self, ended: ContainerStateTerminated) -> Cause | None:
        """Return the reboot that ended a run, if one did."""
        node = self.pod.spec.node_name
        is_lost = ended.reason == CONTAINER_STATUS_UNKNOWN
        boot = outages.last_reboot(self.view, self.pod) if is_lost or ended.exit_code in (0, 255, *STOP_CODES) else None
        if boot and ended.started_at and ended.finished_at and ended.reason != "OOMKilled":
            gap_s = (boot - parse_time(ended.finished_at)).total_seconds()
            if parse_time(ended.started_at) < boot and -STABLE_AFTER_S < gap_s < REBOOT_S:
                return Cause("node-rebooted", "node {node} rebooted {age} ago", node=node, age=self.view.age(boot))
        return (
            Cause(
                "node-rebooted",
                "node {node} lost track of {container}, as happens in a reboot or a power cut",
                node=node,
                container=self.title,
            )
            if is_lost
            else None
        )

    def _process_killed(self) -> Explanation | None:
        """Explain an OOM kill of a process other than the container's main process."""
        event = process_kill(self.pod, self.status, cluster_of(self.view))
        if event is None:
            return None
        explain = self._node_out_of_memory if oomkills.was_by_node(event.message) else self._out_of_memory
        return explain(f"a child process in {self.title}").behind("has lost a process", finding_of(event))

    def _oom_killed(self, ended: ContainerStateTerminated, message: str) -> Explanation:
        """Tell the node's lack of memory from a limit. If the container left a message, only an event shows which."""
        reports = (last_seen(event) for event in self.events if event.reason == oomkills.NODE_EVENT)
        if oomkills.was_by_node(message) or any(time >= (ended.finished_at or "") for time in reports):
            return self._node_out_of_memory(self.title)
        explanation = self._out_of_memory(self.title)
        if message and not self.events and "memory" in self.container.resources.limits:
            return replace(explanation, cause=explanation.cause.wrapped("{cause}, unless its node ran out of memory"))
        return explanation

    def _out_of_memory(self, victim: str) -> Explanation:
        """The limit hides how much the program needs, so there is no patch."""
        limit = self.container.resources.limits.get("memory")
        cause = Cause("out-of-memory", "{victim} was OOM-killed: it used more memory than its node had", victim=victim)
        if limit:
            cause = Cause(
                "out-of-memory",
                "{victim} was OOM-killed: it used more memory than its limit of {limit}",
                victim=victim,
                limit=limit,
            )
        mounted = {mount.name for mount in self.container.volume_mounts}
        in_memory = (entry for entry in self.pod.spec.volumes if entry.empty_dir and entry.empty_dir.medium == "Memory")
        defaults = self.pod.metadata.annotations.get(limitranger.ANNOTATION, "")
        if volume := next((entry.name for entry in in_memory if entry.name in mounted), ""):
            cause = cause.wrapped("{cause}, which includes the files in volume {volume}", volume=volume)
        elif f"memory limit for {self.title};" in f"{defaults};":
            cause = cause.wrapped("{cause}, which is the default of a LimitRange")
        fix = Fix(f"raise the memory {'limit' if limit else 'request'}, or reduce its memory use", self.workload)
        return wrong("", cause, fix, *self._fields("resources.limits.memory"))

    def _node_out_of_memory(self, victim: str) -> Explanation:
        cause = Cause(
            "node-out-of-memory",
            "{container} was OOM-killed below its limits, because node {node} ran out of memory",
            container=victim,
            node=self.pod.spec.node_name,
        )
        fix = Fix(
            "raise the memory request to what it uses, or limit the memory of the node's other pods", self.workload
        )
        return wrong("", cause, fix, *self._fields("resources.requests.memory"))

    def _fields(self, *paths: str) -> list[Field]:
        return [Field.of(self.pod, self.container, path) for path in paths]

    def _initializing(self) -> Explanation:
        state = f"has been initializing for {human_duration(self.running_s)}"
        cause = Cause(
            "init-container-running",
            "{container} is still running, and the other containers start only when it has exited",
            container=self.title,
        )
        text = "wait for it or, if it is meant to keep running, give it restartPolicy: Always"
        waiting = presumed(state, cause, Fix(text, self.workload), *self._fields("command", "args"))
        return replace(waiting, grade=Grade.WAITING, log=self.log)

    def _restarted(self, last: ContainerStateTerminated) -> str:
        return (
            f"was restarted {several(self.status.restart_count, 'time')}, most recently "
            f"{self.view.age(last.finished_at)} ago,"
        )

    # --- containers that do not start ---

    def _held(self, reason: str) -> Explanation | None:
        """Explain a container that is paused for lack of disk space, once its claim shows why."""
        shortage = self._full_claim() if reason in WAITING_REASONS.values() else None
        return replace(shortage, state="is paused") if shortage is not None else None

    def not_started(self, reason: str, message: str) -> Explanation:
        quote = Finding(text=f"{self.title} is waiting: {reason}: {message}")
        fields = self._fields("image")
        if reason in pulls.FAILURES:
            cause, remedy = pulls.explain(self.view, self.pod, self.container, self.workload, self.events, message)
        elif reason == "InvalidImageName":
            cause = pulls.invalid_name(self.container.image)
            remedy = self._image_correction() or pulls.set_image(
                "use a lower-case name of the form registry/name:tag, with an IPv6 address in brackets",
                self.workload,
                self.pod,
                self.container,
            )
        elif reason == "ErrImageNeverPull":
            cause = Cause(
                "image-never-pulled",
                "image {image} is neither on the node nor in the cluster, and imagePullPolicy is Never",
                image=self.container.image,
            )
            remedy = self._image_correction() or "load it with `steer image load`, or set imagePullPolicy: IfNotPresent"
            fields += self._fields("imagePullPolicy")
        elif reason == DEVICE_UNAVAILABLE:
            cause = Cause(
                "device-unavailable",
                "{container} is waiting for a device on node {node}: {message}",
                container=self.title,
                node=self.pod.spec.node_name,
                message=message,
            )
            remedy = devices.check_plugin(self.view, self.pod.spec.node_name)
            fields = []
        elif reason == podfeatures.UNSUPPORTED:
            spec = (self.view.get("Pod", self.pod.namespace, self.pod.name) or {}).get("spec", {})
            problem, text = podfeatures.explain(spec, message)
            cause = quoted("unsupported-field", problem)
            remedy = Fix(text or "remove that field, or use a cluster that has this feature", self.workload)
            fields = []
        elif any(env_file(reference) in message for reference in self._file_references()):
            cause = Cause(
                "env-file-invalid", "{container} can't get a variable: {message}", container=self.title, message=message
            )
            remedy = Fix("correct the container that writes this file, or the fileKeyRef", self.workload)
            fields = []
        elif absent := missing.of_pod(self.view, self.pod, self.workload, message):
            return absent.behind("cannot start", quote)
        else:
            return self._start_error(message or reason).behind("cannot start", quote)
        return wrong("", cause, remedy, *fields).behind("cannot start", quote, *self._recent_warnings(2))

    def _image_correction(self) -> Fix | None:
        return pulls.correction(self.view, self.pod, self.container, self.workload)

    def _file_references(self) -> list[FileKeySelector]:
        sources = (variable.value_from for variable in self.container.env)
        return [source.file_key_ref for source in sources if source and source.file_key_ref]

    def _start_error(self, message: str) -> Explanation:
        """Quote the runtime. Its error is the cause only if it names one of the container's settings."""
        error = _runtime_error(message)
        is_program = bool(EXEC_ERROR.search(error))
        fix = Fix(f"change the container's {'command or image' if is_program else 'settings'}", self.workload)
        fields = self._fields("command", "args", "image") if is_program else [*claims.volumes_in(self.pod, error)]
        is_named = fields or mentions.mentioned(self.view, self.pod, error, self.container.name, mentions.FAIR)
        fields += [] if is_named else self._fields("resources.limits", "securityContext", "workingDir")
        cause = Cause("start-error", "{container} can't be started: {error}", container=self.title, error=error)
        problem = symptom("", cause, fix, *fields, error=error)
        return replace(problem, may_be_cause=bool(is_named), exit_code=NOT_STARTED, log=self.log)

    # --- containers that exit ---

    def ended(self, ended: ContainerStateTerminated, state: str) -> Explanation:
        """Explain a container's exit from its status."""
        message = ended.message if ended.message is not UNSET else ""
        text = f"{self.title} exited with code {ended.exit_code} ({ended.reason})"
        findings = [Finding(text=f"{text}: {message.strip()}" if message else text, time=ended.finished_at or "")]
        if self.status.restart_count:
            findings.append(Finding(text=f"it was restarted {several(self.status.restart_count, 'time')}"))
        log = self._log_of(ended)
        explanation = self._exit(ended, message.strip(), log).behind(state, *findings, *self._recent_warnings(2))
        return replace(explanation, log=log)

    def _log_of(self, run: ContainerStateTerminated) -> LogReference:
        return LogReference(
            pod=self.pod.name, container=self.container.name, previous=run is not self.status.state.terminated
        )

    def _exit(self, ended: ContainerStateTerminated, message: str, log: LogReference) -> Explanation:
        if ended.reason == "OOMKilled":
            return self._oom_killed(ended, message)
        if reboot := self._interruption(ended):
            remedy = advise_check(
                "if that was not planned, check the node", "steer why node/{}", self.pod.spec.node_name
            )
            return wrong("", reboot, remedy)
        if killed := self._killed_by_probe():
            return killed
        hook = next((event for event in self.events[-5:] if event.reason == "FailedPostStartHook"), None)
        if hook and not self._failed_by_itself(ended):  # a hook also fails when the program ends under it
            return wrong(
                "",
                quoted("post-start-hook-failed", hook.message),
                Fix("correct or remove the postStart hook", self.workload),
                *self._fields("lifecycle.postStart"),
            )
        if ended.reason == "StartError":
            return self._start_error(message)
        own_code = None if ended.exit_code in STOP_CODES else ended.exit_code
        return replace(self._own_exit(ended, message, log), exit_code=own_code)

    def _stays_exited(self, ended: ContainerStateTerminated) -> bool:
        """Whether Docker's restart policy, from the pod's container options, leaves the container terminated."""
        return not valid_options_of(self.pod).restarts(ended.exit_code, ended.reason or "", self.status.restart_count)

    def _own_exit(self, ended: ContainerStateTerminated, message: str, log: LogReference) -> Explanation:
        """Explain a program that has ended by itself."""
        code = ended.exit_code
        command = self._fields("command", "args", "image")
        command[0] = command[0]._replace(if_unset=True)
        observed = Cause("container-exits", "{container} exits with code {code}", container=self.title, code=code)
        if code in SIGNALS:
            observed = Cause(
                "container-killed", "{container} was terminated by {signal}", container=self.title, signal=SIGNALS[code]
            )
        if code == 0 and self._stays_exited(ended):
            cause = Cause(
                "compose-container-exited",
                "{container} has finished with code 0, and its Compose restart policy leaves it exited",
                container=self.title,
            )
            return note("", cause, RUN_AGAIN)
        if code == 0:
            text = "use a command that keeps running in the foreground, or a Job if it is meant to finish"
            if self.health.state is State.UNKNOWN:
                return note(
                    "", observed, expect_unready("make it keep running, or else", self.workload, self.pod.namespace)
                )
            program = "command" if self.container.command or self.container.args else "image's default command"
            cause = Cause(
                "command-completes",
                "the {program} of {container} exits with code 0, and restartPolicy Always starts it again",
                program=program,
                container=self.title,
            )
            return presumed("", cause, text, *command)
        lines = self.view.read_log(self.pod.namespace, log) or ()
        if code < 126 and (shortage := self._full_claim()):  # higher codes come from a shell or a signal
            is_confirmed = any(DISK_ERROR.search(line) for line in lines)
            cause = shortage.cause.wrapped("{exit}, and {cause}", exit=observed)
            return (wrong if is_confirmed else symptom)("", cause, shortage.remedy)
        taken = listeners.dns_port_conflict(self.view, self.pod, self.container, lines)
        if taken := taken or (None if code in SIGNALS else listeners.taken_port(self.view, self.pod, self.container)):
            explain = wrong if any(listeners.BIND_ERROR.search(line) for line in lines) else symptom
            cause = taken.cause.wrapped("{exit}, and {cause}", exit=observed)
            return explain("", cause, taken.remedy, *self._fields("ports"))
        remedy = advise_log("read the whole log", log, self.pod.namespace)
        return replace(symptom("", observed, remedy, *command, error=message), may_be_cause=code in CRASH_CODES)

    def _full_claim(self) -> Explanation | None:
        """A full volume among those that the container writes to."""
        written = {mount.name for mount in self.container.volume_mounts if not mount.read_only}
        names = {claim_name(self.pod.name, volume) for volume in self.pod.spec.volumes if volume.name in written}
        shortages = capacity.of_claims(self.view, self.pod.namespace, names)
        return next((shortage for shortage in shortages if shortage.grade == Grade.WRONG), None)

    def _failed_by_itself(self, run: ContainerStateTerminated) -> bool:
        if run.exit_code in (0, *STOP_CODES):
            return False
        return bool(errors.last_errors(self.view.read_log(self.pod.namespace, self._log_of(run)) or ()))

    def _killed_by_probe(self) -> Explanation | None:
        """Explain a failed probe that ended the container's last run."""
        ended = self.status.state.terminated or self.status.last_state.terminated
        kill = probe_kill(self.pod, self.status, ended, cluster_of(self.view))
        if kill is None or (ended is not None and self._failed_by_itself(ended)):
            return None
        start_age_s = self.view.seconds_since(ended.started_at) if ended is not None else 0
        kind = killing_probe(kill)
        # The next run's first probes may fail too, only because it is still starting.
        earlier = [event for event in self.events if (event.last_timestamp or "") <= (kill.last_timestamp or "")]
        of_that_run = [event for event in earlier if self.view.seconds_since(event.last_timestamp) <= start_age_s]
        return self._failed_probe(kind, probes.last_failure(of_that_run, kind), ended)

    # --- containers that run but are not ready ---

    def not_ready(self) -> Explanation:
        kind = "startup" if self.status.started is False else "readiness"
        failure = self._failed_probe(kind).behind("is not ready", *self._recent_warnings(3))
        if self.health.state is State.WAITING:
            remedy = reworded(failure.remedy, "wait for the application to start, or {}")
            failure = replace(failure, remedy=remedy, may_be_cause=True)
        return replace(failure, log=self.log)

    def _failed_probe(self, kind: str, failure: str = "", ended: ContainerStateTerminated | None = None) -> Explanation:
        failure = failure or probes.last_failure(self.events, kind)
        kill = None
        if ended is not None:
            lasted_s = self.view.seconds_since(ended.started_at) - self.view.seconds_since(ended.finished_at)
            grace_s = self.pod.spec.termination_grace_period_seconds if ended.exit_code == STOP_CODES[0] else 0
            kill = probes.Kill(lasted_s - grace_s, self.view.read_log(self.pod.namespace, self._log_of(ended)) or ())
        return probes.FailingProbe(self.view, self.pod, self.container, kind, failure, self.workload, kill).explain()

    def _recent_warnings(self, limit: int) -> tuple[Finding, ...]:
        warnings = [event for event in self.events if event.type == "Warning" and event.reason not in REDUNDANT_EVENTS]
        return tuple(finding_of(event) for event in reversed(warnings[-limit:]))


def _runtime_error(message: str) -> str:
    """Extract the actual error from a runtime's long message."""
    error = message.strip().rpartition("runc create failed: ")[2].rpartition("process: ")[2].rpartition("init: ")[2]
    return (
        re.sub(r"/(?:run/containerd|sys/fs/cgroup|var/lib/steersman)/[^\s\"]*", "…", error).removesuffix(": unknown")
        or message
    )
