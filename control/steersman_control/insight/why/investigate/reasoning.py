"""Looks for the cause behind a pod's symptom. The strongest evidence that exists decides:

1. The program's error names a value that has been replaced since the program started (`stale.py`).
2. The error names a fault that the cluster confirms, such as a Service without pods (`dependencies.py`).
3. The container's settings confirm the error, such as a mount that hides a file (`programs/`). If a server that the
   program uses logs the same error, the server's settings are checked instead.
4. The program keeps trying a Service that is broken, and reports nothing else.
5. A login or a connection fails, and the program runs with a credential or an address that has changed since.
6. The program exits with a line that it has marked as an error, or keeps repeating an error.

An error counts only if it is telling: it came just before the program exited, or the program repeats it or is stuck at
it. Healthy programs log errors too. A line that nothing confirms never replaces a measurement (see `ranking.py`).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from steersman.answers import Detail, LogReference
from steersman.types import Pod
from steersman.types.core import Container
from steersman_control.insight.why.cause import Cause, with_quote
from steersman_control.insight.why.clues import errors, ignored
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import NOT_STARTED, Explanation, Grade, context
from steersman_control.insight.why.fixes import advise_log, in_namespace
from steersman_control.insight.why.investigate import programs, replicas
from steersman_control.insight.why.observe.applications import dependencies, hazards, stale
from steersman_control.insight.why.wording import prose

MIN_ERROR_WORDS: Final = 2  # a shorter error, such as "Terminated", explains nothing


@dataclass(frozen=True)
class Report:
    """What a failing container has said.

    Attributes:
        reading: its last errors, or None if its log could not be read and it has left no message.
        telling: the decisive error, if it can explain the symptom, or "".
    """

    pod: Pod
    container: Container
    log: LogReference
    reading: errors.Reading | None
    telling: str

    @property
    def errors(self) -> Sequence[str]:
        return self.reading.errors if self.reading else ()

    @property
    def last_words(self) -> str:
        return self.reading.last_words if self.reading else ""

    @property
    def is_repeated(self) -> bool:
        return self.reading is not None and self.reading.is_repeated

    @property
    def final_errors(self) -> int:
        return self.reading.final_errors if self.reading else 0

    @property
    def is_ambiguous(self) -> bool:
        return self.reading is not None and self.reading.is_ambiguous

    @property
    def details(self) -> tuple[Detail, ...]:
        """The excerpt of a run that has ended, or the errors of a running program."""
        if self.reading is not None and has_ended(self.pod, self.log):
            return quotes(self.reading.excerpt)
        return quotes(self.errors)

    @property
    def lacks_connection(self) -> bool:
        return errors.is_about_connection(self.telling)

    @property
    def is_failing(self) -> bool:
        """Whether the program reports a trouble of its own. The last words of a killed run may be about the kill."""
        return self.lacks_connection or bool(self.telling and (self.is_repeated or not self.log.previous))


def quotes(messages: Sequence[str]) -> tuple[Detail, ...]:
    return tuple(Detail(kind="log", text=errors.clipped(message)) for message in messages)


def has_ended(pod: Pod, log: LogReference) -> bool:
    """Whether a log is that of a run that has ended."""
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    return log.previous or any(status.name == log.container and status.state.terminated for status in statuses)


def report_of(view: View, pod: Pod, problem: Explanation) -> Report:
    log = problem.log or LogReference(pod=pod.name, container=pod.spec.containers[0].name)
    containers = (*pod.spec.containers, *pod.spec.init_containers)
    container = next((entry for entry in containers if entry.name == log.container), containers[0])
    output = view.read_log(pod.namespace, log)
    has_exited = problem.exit_code is not None
    reading = None
    if output is not None:
        is_intended = ignored.has_intended_lookups(view, pod)
        healthy = _healthy_log(view, pod, container)
        reading = errors.read(output, has_exited=has_exited, healthy=healthy, skips_lookups=is_intended)
    if has_exited and problem.error:  # from the runtime, or the program's termination message
        own = errors.read(problem.error.splitlines(), has_exited=True)
        logged = reading.errors if reading else ()
        said = dict.fromkeys(filter(None, (*(own.errors or [own.last_words]), *logged)))
        excerpt = dict.fromkeys((*(reading.excerpt if reading else ()), *own.excerpt))
        reading = own._replace(errors=list(said)[: errors.MAX_ERRORS], is_telling=bool(said), excerpt=list(excerpt))
    telling = reading.errors[0] if reading and reading.is_telling else ""
    report = Report(pod, container, log, reading, telling)
    if problem.cause.code == "probe-wrong-request":
        is_lasting = report.is_repeated or not log.previous
        return report if is_lasting and not _is_about_probe(telling, container) else replace(report, telling="")
    return report


def _healthy_log(view: View, pod: Pod, container: Container) -> Sequence[str]:
    """The log of the same container in a replica that works, such as one of the previous revision."""
    replica = replicas.working(view, pod)
    if replica is None or replica.pod.spec.node_name in view.nodes.silent:
        return ()
    return view.read_log(pod.namespace, LogReference(pod=replica.pod.name, container=container.name)) or ()


def _is_about_probe(line: str, container: Container) -> bool:
    """Whether a line only records that a probe's request was rejected, which is no further evidence."""
    probes = (container.readiness_probe, container.liveness_probe, container.startup_probe)
    paths = (probe.http_get.path or "/" for probe in probes if probe and probe.http_get)
    has_path = any(re.search(rf"{re.escape(path)}(?![\w/.-])", line) for path in paths)
    return has_path or bool(re.search(r" 40[0-6](?![\w/.-])", line))


def named_faults(view: View, report: Report, problem: Explanation) -> Iterator[Explanation]:
    """Yield the faults that the program's or the probe's error names, and that the cluster confirms."""
    lines = report.errors if report.telling or not problem.error else ()  # they may be a coincidence beside a probe's
    if report.telling and not report.lacks_connection:
        lines = [report.telling]  # the program may have survived the others
    if outdated := stale.in_errors(view, report.pod, report.log, lines):
        yield outdated
    for line in dict.fromkeys((*lines, *problem.error.splitlines()[:1])):
        yield from dependencies.confirmed(view, report.pod, line)
    if "waiting" in prose(report.last_words).lower() or (not lines and errors.is_about_connection(report.last_words)):
        yield from dependencies.confirmed(view, report.pod, report.last_words)


def by_settings(view: View, report: Report, exit_code: int | None = None) -> Explanation | None:
    """Explain a telling error from the settings of the container in which it arose."""
    pod = report.pod
    if not report.telling:
        return None
    source = dependencies.source_of(view, pod, report.telling)
    failure = programs.Failure(view, pod, report.container, report.telling, exit_code)
    fault = programs.explain(failure, is_own=source is None and not errors.is_relayed(report.telling))
    if fault is None and source is not None:
        fault = programs.explain(programs.Failure(view, source.pod, source.container, source.error), is_own=True)
        if fault is not None:
            fault = replace(fault, cause=of_server(fault.cause, source.pod), fields=())
    return fault and replace(fault, remedy=in_namespace(fault.remedy, pod.namespace))


def of_server(cause: Cause, server: Pod) -> Cause:
    """Word the cause of a server's failure for an answer about its client."""
    return cause.wrapped("its server, pod {pod}, fails: {cause}", pod=server.name)


def with_source(view: View, report: Report, problem: Explanation) -> Explanation:
    """Point to the server that logs the same error as its client."""
    source = dependencies.source_of(view, report.pod, report.telling) if report.telling else None
    if source is None:
        return problem
    log = LogReference(pod=source.pod.name, container=source.container.name)
    remedy = advise_log(
        "check what this container asks for, or read the log of the server that refuses it", log, report.pod.namespace
    )
    detail = context(f"the error comes from pod {log.pod} behind Service {source.service}, which logs it too")
    return replace(problem, remedy=remedy, details=(*problem.details, detail))


def leads(view: View, report: Report) -> tuple[list[Explanation], list[Explanation]]:
    """Return the faults of the pod's dependencies, and the hazards that may well be harmless."""
    observed = list(hazards.of_pods(view, [report.pod], failing=True))
    is_intended = ignored.has_intended_lookups(view, report.pod)
    lookups = [lead for lead in observed if lead.rule == "failed-lookups" and not is_intended]
    hints = [lead for lead in observed if lead.rule not in ("failed-lookups", *hazards.OF_BUSY_NODES)]
    return [*dependencies.suspected(view, report.pod), *lookups], hints


def tried_fault(view: View, report: Report, problem: Explanation, faults: Sequence[Explanation]) -> Explanation | None:
    """Return the broken dependency that the program is seen to need. A setting alone does not show that."""
    if not faults or (report.telling and not report.lacks_connection):
        return None
    if report.lacks_connection and not errors.names_address(report.telling):
        return faults[0]
    if report.pod.ready and not report.telling and not faults[0].rule:
        return faults[0]  # the pod itself shows nothing else
    if problem.exit_code == 0:
        return None
    lookups = (fault for fault in faults if fault.rule and not (fault.is_symptom or report.pod.ready))
    return next(dependencies.tried(view, report.pod, report.container), None) or next(lookups, None)


def stale_setting(view: View, report: Report, problem: Explanation) -> Explanation | None:
    """Blame the errors of a running program on configuration that has changed since it started."""
    outdated = stale.by_class(view, report.pod, report.log, report.telling)
    if outdated is None or problem.exit_code is not None:
        return None
    return replace(problem, cause=outdated.cause, remedy=outdated.remedy, fields=(), is_symptom=False)


def own_error(report: Report, problem: Explanation) -> Explanation | None:
    """Quote the program's error as the cause, unless it is only the echo of a fault elsewhere."""
    if not report.telling or report.lacks_connection or problem.grade > Grade.WAITING:
        return None
    line = report.telling
    is_start_error = problem.exit_code == NOT_STARTED and bool(problem.error)
    if is_start_error or len(line.split()) < MIN_ERROR_WORDS:
        return None
    title = f"{'' if report.container in report.pod.spec.containers else 'init '}container {report.log.container}"
    if report.is_ambiguous:
        return _unexplained_exit(report, problem, title)
    if report.final_errors == 1:
        cause = Cause("program-error", "{container} exits with the error", container=title)
    elif report.final_errors:
        count = report.final_errors
        cause = Cause(
            "program-error", "{container} exits with {count} errors, starting with", container=title, count=count
        )
    elif problem.exit_code is not None:
        return _unexplained_exit(report, problem, title)
    elif problem.may_be_cause or not report.is_repeated:
        return None  # a running program may have got over a line that it printed once
    else:
        cause = Cause("program-error", "{container} keeps reporting the error", container=title)
        if problem.cause.code == "probe-fails":  # that says less than the error, which needs the room
            problem = replace(problem, details=(*problem.details, context(problem.cause)))
        elif not problem.is_logged:  # the error explains the measurement, and does not replace it
            cause = cause.wrapped("{measured}, and {cause}", measured=problem.cause)
    text = "read the whole log, and correct what the error names"
    remedy = advise_log(text, report.log, report.pod.namespace)
    return replace(problem, cause=with_quote(cause, line), remedy=remedy, fields=(), is_symptom=False)


def _unexplained_exit(report: Report, problem: Explanation, title: str) -> Explanation:
    """Withdraw a presumed cause, because the program ends with a complaint that is not known to be its reason."""
    problem = replace(problem, may_be_cause=False)
    if problem.exit_code != 0:
        return problem
    cause = Cause("container-exits", "{container} exits with code {code}", container=title, code=0)
    return replace(problem, cause=cause, remedy=advise_log("read the whole log", report.log, report.pod.namespace))
