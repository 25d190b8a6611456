"""Explains a failing readiness, liveness or startup probe."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from steersman.answers import Finding, LogReference
from steersman.types import Event, Pod
from steersman.types.core import Container, Probe
from steersman_common.network.virtualaddresses import without_placeholder
from steersman_common.nodes.inspections import Sockets
from steersman_control.insight.health.containers import allowed_s
from steersman_control.insight.health.relations import services_of
from steersman_control.insight.why.cause import Cause, with_quote
from steersman_control.insight.why.clues import composevariables, spelling
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Field, presumed, symptom, wrong
from steersman_control.insight.why.fixes import Fix, advise_log
from steersman_control.insight.why.observe.pods import listeners, probefixes
from steersman_control.insight.why.observe.pods.probefixes import handler_of, port_of, probe_of
from steersman_control.insight.why.wording import shortened

SILENT: Final = "it exits with an error, and prints nothing"
SLACK_S: Final = 5  # how much later than its probe allows a container may be killed
PORT_VARIABLES: Final = ("PORT", "HTTP_PORT", "SERVER_PORT", "LISTEN_PORT", "APP_PORT")
_URL: Final = re.compile(r'"?https?://[^\s"]{1,2048}"?')  # in a failure. Its path is the user's text.
_STATUS: Final = re.compile(r"statuscode: (\d{3})")
_NO_PROGRAM: Final = re.compile(r'exec: "([^"]{1,255})": (?:executable file not|stat )|: ([\w./-]{1,255}): not found')
# How a command line or a log names the address that a program listens on.
_LISTENS: Final = re.compile(
    r"(?:(?<!\S)-p|-port|listen(?:ing)?|serving|running|bind)(?: on| at)?(?: port)?[ =](?:https?://)?"
    r"(?:(?P<host>[\w.]{0,40}):)?(?P<port>\d{2,5})\b",
    re.IGNORECASE,
)


class Kill(NamedTuple):
    """A run that a probe has ended: how long it had lasted until then, and its last output."""

    after_s: float
    output: Sequence[str]


def last_failure(events: Sequence[Event], kind: str) -> str:
    """What a probe of this kind last reported, or ""."""
    for event in reversed(events):
        if event.reason == "Unhealthy" and event.message.lower().startswith(f"{kind} probe"):
            _, failed, output = event.message.partition("failed:")
            return (output.strip() or SILENT) if failed else event.message
    return ""


@dataclass(frozen=True)
class FailingProbe:
    """One probe of a container. `failure` is what it last reported, and `workload` is the object to edit."""

    view: View
    pod: Pod
    container: Container
    kind: str
    failure: str
    workload: str
    kill: Kill | None = None

    def explain(self) -> Explanation:
        """Decide whether the probe or the program is at fault, as far as the failure and the pod's sockets show."""
        if not self.failure and self.kill is None:
            return self._not_run()
        result = self._mistaken_request() or self._closed_port() or self._other_address() or self._no_success()
        is_slow = any("timeoutSeconds" in field.path for field in result.fields)  # the limit may be too tight
        if is_slow or not (witness := self._passed_in()):
            return result
        text = "read in the log why the application fails it here"
        remedy = advise_log(text, LogReference(pod=self.pod.name, container=self.container.name), self.pod.namespace)
        passed = Finding(text=f"the same probe has passed in pod {witness}")
        return replace(result, remedy=remedy, is_symptom=True, may_be_cause=False, findings=(passed,))

    def _passed_in(self) -> str:
        """Name a pod in which this readiness probe has succeeded, which shows that the probe is not mistaken."""
        if self.kind != "readiness":
            return ""
        for other, container in probefixes.ready_instances(self.view, self.pod, self.container):
            if container.readiness_probe == self.probe and other.metadata.controller == self.pod.metadata.controller:
                return other.name
        return ""

    def __str__(self) -> str:
        return f"the {self.kind} probe of container {self.container.name}"

    @property
    def probe(self) -> Probe:
        return probe_of(self.container, self.kind) or Probe()

    @property
    def error(self) -> str:
        """The failure without the probe's URL."""
        return _URL.sub("", self.failure)

    @property
    def port(self) -> int:
        """The probe's port as a number, or 0 if it has none."""
        port = port_of(self.probe)
        if isinstance(port, int):
            return port
        return next((declared.container_port for declared in self.container.ports if declared.name == port), 0)

    def _fields(self, *paths: str) -> list[Field]:
        """Fields of the probe. {} stands for its action."""
        fields = (f"{self.kind}Probe.{path.format(handler_of(self.probe))}" for path in paths)
        return [Field.of(self.pod, self.container, path)._replace(if_unset="timeout" in path) for path in fields]

    def _fix(self, text: str) -> Fix:
        return Fix(text, self.workload)

    def _change(self, field: str, value: object) -> Fix:
        text = f"remove {field} from the probe" if value is None else f"change the probe's {field} to {value}"
        return probefixes.change(text, self.workload, self.pod, self.container, self.probe, field, value)

    def _not_run(self) -> Explanation:
        probe = self.probe
        waits = {
            "initialDelaySeconds": (probe.initial_delay_seconds, f"first runs after {probe.initial_delay_seconds} s"),
            "periodSeconds": (probe.period_seconds, f"runs only every {probe.period_seconds} s"),
            "successThreshold": (
                (probe.success_threshold - 1) * probe.period_seconds,
                f"must succeed {probe.success_threshold} times in a row",
            ),
        }
        field, (wait_s, effect) = max(waits.items(), key=lambda entry: entry[1][0])
        if wait_s > Probe().period_seconds:
            cause = Cause("probe-delayed", "{probe} {effect} ({field})", probe=self, effect=effect, field=field)
            return presumed("", cause, self._fix(f"lower {field}"), *self._fields(field))
        remedy = self._fix("read the container's log, or change the probe")
        cause = Cause("probe-pending", "{probe} has not succeeded yet", probe=self)
        return symptom("", cause, remedy, *self._fields("{}"))

    def _mistaken_request(self) -> Explanation | None:
        """Explain a probe that no healthy application would pass."""
        probe = self.probe
        request = self.probe.http_get
        status = int(match[1]) if (match := _STATUS.search(self.error)) else 0
        if request and 400 <= status < 500 and status not in (408, 423, 425, 429) and status < 452:
            text = "set the probe's path to one that the application serves"
            if status in (400, 401, 403):
                text += " without a login, or add the headers or the scheme that it expects"
            if status in (403, 404):  # as for files that are missing, or an application that failed to load
                text += ". If it should serve this path, read its log"
            cause = Cause(
                "probe-wrong-request",
                "{probe} asks for {path}, and the application answers with status {status}",
                probe=self,
                path=request.path,
                status=status,
            )
            path = probefixes.served_path(self.view, self.pod, self.container, probe) if status == 404 else ""
            fields = self._fields("{}.path", "{}.httpHeaders")
            if path:
                return wrong("", cause, self._change("path", path), *fields)
            return presumed("", cause, self._fix(text), *fields)  # an application that is not ready may answer so too
        if request and request.scheme == "HTTPS" and re.search(r"WRONG_VERSION|plain HTTP|HTTP response", self.error):
            cause = Cause(
                "probe-wrong-scheme", "{probe} uses HTTPS, but the application answers with plain HTTP", probe=self
            )
            return wrong("", cause, self._change("scheme", "HTTP"), *self._fields("{}.scheme"))
        if probe.exec and (absent := _NO_PROGRAM.search(self.failure)):
            cause = Cause(
                "probe-program-not-found",
                "{probe} runs {program}, and the image has no such program",
                probe=self,
                program=absent[1] or absent[2],
            )
            text = "use a command that the image has, with one list item for each argument, or an httpGet or tcpSocket probe"
            return wrong("", cause, self._fix(text), *self._fields("exec.command"))
        if isinstance(name := port_of(probe), str) and not self.port:
            cause = Cause(
                "probe-wrong-port",
                "{probe} uses the port name {port}, which the container does not declare",
                probe=self,
                port=name,
            )
            declared = self.container.ports
            meant = spelling.meant(name, (port.name for port in declared))
            only = declared[0].container_port if len(declared) == 1 else 0
            fix = (
                self._change("port", meant or only) if meant or only else self._fix("use a declared name, or a number")
            )
            return wrong("", cause, fix, *self._fields("{}.port"))
        action = request or probe.tcp_socket
        if action and action.host and not (status or self.pod.spec.host_network):
            cause = Cause(
                "probe-wrong-host",
                "{probe} fails at its host {host}, which the node connects to instead of the pod",
                probe=self,
                host=action.host,
            )
            is_own = action.host in ("localhost", "127.0.0.1", "0.0.0.0", "::1")
            fix = self._change("host", None) if is_own else self._fix("remove host from the probe")
            return wrong("", cause, fix, *self._fields("{}.host"))
        return None

    def _closed_port(self) -> Explanation | None:
        """Explain a port that the pod's sockets show to be closed, although the program listens somewhere."""
        pod = self.pod
        container = self.container
        number = self.port
        sockets = self._tcp_sockets()
        if not (
            self.failure and sockets.listening and (fault := listeners.fault(sockets, "TCP", number, pod.status.pod_ip))
        ):
            return None
        ports = [port for _, port in listeners.open_ports(sockets)]
        remedy = fault.remedy or self._fix("make the probe and the application use the same port")
        cause = fault.cause.wrapped("{probe} fails, and the pod {cause}", probe=self)
        result = wrong("", cause, remedy, *self._fields("{}"))
        result = replace(result, error=listeners.addresses(sockets))
        if fault.remedy:
            return replace(result, is_symptom=fault.cause.code == "port-hangs")
        if isinstance(name := port_of(self.probe), str):
            result = replace(result, fields=(*result.fields, Field.of(pod, container, f"ports[{name}].containerPort")))
        expected = self._expected_ports()
        if len(pod.spec.containers) > 1 and (number in expected or not expected & set(ports)):
            return None  # the open ports may be a sidecar's
        if number in expected | {port for _, port in self._own_addresses()} or len(ports) != 1:
            return replace(result, is_symptom=True, may_be_cause=True)  # the port may open later
        return replace(result, remedy=self._change("port", ports[0]))

    def _other_address(self) -> Explanation | None:
        """Between two runs there are no sockets. The container's settings and output then show where it listens."""
        if self.kill is None or not self.port or "refused" not in self.error:
            return None
        addresses = self._own_addresses()
        if {host for host, port in addresses if port == self.port} & {"127.0.0.1", "localhost"}:
            cause = Cause(
                "listens-on-localhost",
                "{probe} cannot connect, because the application listens on port {port} only on localhost",
                probe=self,
                port=self.port,
            )
            return presumed("", cause, "configure the application to listen on 0.0.0.0", *self._fields("{}.port"))
        expected = self._expected_ports()
        ports = probefixes.ports_elsewhere(self.view, self.pod, self.container)
        ports = ports or {port for _, port in addresses} or expected
        if not ports or self.port in ports:
            return None
        cause = Cause(
            "probe-wrong-port",
            "{probe} connects to port {port}, but the container is set up for port {expected_port}",
            probe=self,
            port=self.port,
            expected_port=min(ports),
        )
        fix = self._fix(f"change the probe's port to {min(ports)}")
        if len(ports) == 1 and not self._is_port_intended(expected):
            fix = self._change("port", min(ports))
        return presumed("", cause, fix, *self._fields("{}.port"))

    def _is_port_intended(self, expected: set[int]) -> bool:
        """Whether another setting has the probe's port, so that the program may open it later."""
        container = self.container
        settings = " ".join((*container.command, *container.args, *self._variables().values()))
        return self.port in expected or str(self.port) in re.findall(r"\d+", settings)

    def _variables(self) -> dict[str, str]:
        return composevariables.values(self.view, self.pod, self.container)

    def _own_addresses(self) -> list[tuple[str, int]]:
        """The hosts and ports to listen on, from the container's settings and the output of a killed run."""
        container = self.container
        texts = (" ".join((*container.command, *container.args)), *(self.kill.output if self.kill else ()))
        addresses = [(match["host"], int(match["port"])) for text in texts for match in _LISTENS.finditer(text[:2048])]
        variables = (value for name, value in self._variables().items() if name in PORT_VARIABLES)
        return [*addresses, *(("", int(value)) for value in variables if value.isdecimal())]

    def _no_success(self) -> Explanation:
        """Explain a probe that is plausible, but that the program does not pass."""
        probe = self.probe
        action = self._fields("exec.command" if self.probe.exec else "{}")
        is_closed = "refused" in self.error and not probe.exec
        if re.search("timed out|deadline exceeded", self.error):
            cause = Cause(
                "probe-timeout",
                "{probe} gets no answer within its timeoutSeconds of {timeout_seconds} s",
                probe=self,
                timeout_seconds=probe.timeout_seconds,
            )
            fix = self._fix("raise timeoutSeconds, or make the application answer the probe faster")
            return presumed("", cause, fix, *self._fields("timeoutSeconds"), *action)
        outcome = self._outcome()
        if self.kill is not None:
            return replace(
                self._killed(self.kill, outcome, is_closed=is_closed), error="" if is_closed else self.failure
            )
        if is_closed:
            program = (Field.of(self.pod, self.container, path) for path in ("args", "command", "image"))
            remedy = self._fix(f"make the application listen on port {self.port}, or change the probe")
            cause = Cause(
                "probe-refused", "{probe} fails: connection refused on port {port}", probe=self, port=self.port
            )
            return symptom("", cause, remedy, *action, *program)
        remedy = self._fix("correct the probe, or read in the container's log why the application fails it")
        failing = symptom(
            "",
            Cause("probe-fails", "{probe} fails: {outcome}", probe=self, outcome=outcome),
            remedy,
            *action,
            error=self.failure,
        )
        return replace(failing, may_be_cause="statuscode" not in self.error)  # a status is the application's verdict

    def _outcome(self) -> str:
        line = self.failure.strip().partition("\n")[0]
        if self.probe.exec:
            command = f"`{shortened(' '.join(self.probe.exec.command), 45)}`"
            return (
                f"{command} exits with an error"
                if line in ("", SILENT)
                else f'{command} prints "{shortened(line, 50)}"'
            )
        if self.probe.http_get and (status := _STATUS.search(line)):
            return f"{self.probe.http_get.path} answers with status {status[1]}"
        return line.rpartition("connect: ")[2][-100:]  # the start repeats the probe's settings

    def _killed(self, kill: Kill, outcome: str, *, is_closed: bool) -> Explanation:
        probe = self.probe
        fields = self._fields("initialDelaySeconds", "periodSeconds", "failureThreshold", "{}")
        has_started = self.kind == "liveness" and self.container.startup_probe is not None
        if has_started or kill.after_s > allowed_s(probe) + probe.period_seconds + SLACK_S:
            cause = Cause(
                "probe-kills-container",
                "the {kind} probe kills container {container} when the application stops passing it, after "
                "about {after_s:.0f} s",
                kind=self.kind,
                container=self.container.name,
                after_s=kill.after_s,
            )
            text = "read in the log why the application stops answering, or correct the probe"
            return presumed(
                "", with_quote(cause.wrapped("{cause}:"), outcome) if outcome else cause, self._fix(text), fields[-1]
            )
        text = "add a startupProbe that allows for the whole start, or raise initialDelaySeconds"
        if self.kind == "startup":
            text = "raise the probe's failureThreshold, so that it allows for the whole start"
        if is_closed:
            cause = Cause(
                "probe-kills-before-start",
                "the {kind} probe kills container {container} after {after_s} s, before the application has opened port {port}",
                kind=self.kind,
                container=self.container.name,
                after_s=allowed_s(probe),
                port=self.port,
            )
            return presumed("", cause, self._fix(text), *fields)
        cause = Cause(
            "probe-kills-before-start",
            "the {kind} probe kills container {container} after {after_s} s, before it has passed once",
            kind=self.kind,
            container=self.container.name,
            after_s=allowed_s(probe),
        )
        if outcome:
            cause = cause.wrapped("{cause}: {outcome}", outcome=outcome)
        return presumed("", cause, self._fix(f"correct the probe or, if the start is slow, {text}"), *reversed(fields))

    def _expected_ports(self) -> set[int]:
        """The ports that the container declares, and that Services send traffic to."""
        services = map(without_placeholder, services_of(self.pod, cluster_of(self.view)))
        targets = {listeners.target_port(self.pod, port) for service in services for port in service.spec.ports}
        return {port.container_port for port in self.container.ports} | targets - {0}

    def _tcp_sockets(self) -> Sockets:
        """The pod's TCP sockets. Empty if they are unknown, or if the probe connects to another host."""
        handler = self.probe.http_get or self.probe.tcp_socket
        if not self.port or self.pod.finished or (handler is not None and handler.host):
            return Sockets()
        (reply,) = self.view.nodes.sockets([self.pod], lambda _pod: [self.port])
        if not isinstance(reply, Sockets):
            return Sockets()
        return Sockets(tuple(socket for socket in reply.listening if socket.protocol == "TCP"), reply.outcomes)
