"""Leads from a client that logs errors to a server that is ready, but has a problem of its own.

`dependencies.py` has the servers that cannot be reached. A server's problem is always mentioned. It makes the client's
errors a problem only if they have the address of that server's Service. For an error of unknown origin, the advice is
conditional.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from steersman.answers import Finding
from steersman.document import Document
from steersman.types import Pod, Service
from steersman_control.insight.why.clues import errors, graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, context, label
from steersman_control.insight.why.fixes import Advice, Purpose, advise_check
from steersman_control.insight.why.investigate import reasoning
from steersman_control.insight.why.investigate.reasoning import Report
from steersman_control.insight.why.observe.applications import dependencies
from steersman_control.insight.why.observe.network import packets, services
from steersman_control.insight.why.observe.pods import pods

MAX_PODS: Final = 3  # examined for each Service
MAX_DEPTH: Final = 2  # servers of servers

Explain = Callable[[graph.Key, Document], Explanation]


class ServerFault(NamedTuple):
    """What is wrong with a pod behind a Service. It may be only a note about errors in its log."""

    service: Service
    pod: Pod
    explanation: Explanation

    @property
    def is_problem(self) -> bool:
        return self.explanation.grade <= Grade.DEGRADED

    def advice(self, text: str) -> Advice:
        return advise_check(text, "steer why pod/{}", self.pod.name, namespace=self.pod.namespace)


def follow(view: View, problem: Explanation, explain: Explain) -> Explanation:
    """Add a server's problem to a problem whose cause is unknown, or is only the program's own error."""
    client = problem.pod
    if client is None or not (problem.is_symptom or problem.cause.code == "program-error"):
        return problem
    used = list(dependencies.used_services(view, client))
    if not used:
        return problem
    report = reasoning.report_of(view, client, problem)
    if not report.telling:
        return problem
    addressed = dependencies.addressed(view, client, report.telling)
    named = [service for service in used if graph.key(view, "Service", service.namespace, service.name) in addressed]
    sources = used if not addressed and _is_from_unnamed_server(report) else named
    if report.lacks_connection:
        endpoints = [pod for service in sources for pod in services.endpoints(view, service)]
        if isinstance(loss := packets.large_packets_lost(view, client, endpoints), Explanation):
            return _caused_by_network(problem, loss)
    faults = [fault for service in used for fault in _faults(view, service, report, explain)]
    if not faults:
        return problem
    fault = min(faults, key=lambda fault: (not fault.is_problem, fault.service not in sources))
    problem = _mentioned(problem, fault)
    if fault.is_problem and fault.service in named:
        return _caused_by_server(view, problem, client, fault)
    if fault.service in sources or (fault.is_problem and not errors.names_address(report.telling)):
        advice = fault.advice(f"if the error comes from Service {fault.service.name}, check its pod")
        return replace(problem, remedy=advice) if _only_reads_log(problem) else problem
    return problem


def _is_from_unnamed_server(report: Report) -> bool:
    is_remote = report.lacks_connection or errors.is_relayed(report.telling)
    return is_remote and not errors.names_address(report.telling)


def _faults(view: View, service: Service, report: Report, explain: Explain) -> Iterator[ServerFault]:
    """Yield the problems and repeated errors of a Service's pods. A slow server explains only a failed connection."""
    for server in services.endpoints(view, service)[:MAX_PODS]:
        document = view.get("Pod", server.namespace, server.name)
        if document is None:
            continue
        explanation = explain(graph.key(view, "Pod", server.namespace, server.name), document)
        is_slow = explanation.rule not in ("", "failed-lookups")
        fault = ServerFault(service, server, explanation)
        if (fault.is_problem or explanation.is_logged) and (report.lacks_connection or not is_slow):
            yield fault


def _mentioned(problem: Explanation, fault: ServerFault) -> Explanation:
    name = fault.pod.name
    state = "has a problem" if fault.is_problem else "logs errors too"
    detail = context(f"it uses Service {fault.service.name}, whose pod {name} {state}: {fault.explanation.cause}")
    finding = Finding(text=f"Pod {name} {fault.explanation.state}", object=label("pod", name))
    return replace(problem, details=(*problem.details, detail), findings=(finding, *problem.findings))


def _only_reads_log(problem: Explanation) -> bool:
    return isinstance(problem.remedy, Advice) and problem.remedy.purpose is Purpose.READ_LOG


def _caused_by_server(view: View, problem: Explanation, client: Pod, fault: ServerFault) -> Explanation:
    origin = problem.origin
    if fault.pod.namespace == client.namespace:
        origin = fault.explanation.origin or pods.workload_ref(view, fault.pod)
    remedy = fault.advice("check the server first")
    return replace(problem, grade=_at_least_degraded(problem), remedy=remedy, origin=origin)


def _caused_by_network(problem: Explanation, loss: Explanation) -> Explanation:
    details = (*problem.details, context(problem.cause))
    return replace(
        loss, grade=_at_least_degraded(problem), state=problem.state, pod=problem.pod, log=problem.log, details=details
    )


def _at_least_degraded(problem: Explanation) -> Grade:
    """A pod that is still starting keeps waiting."""
    return Grade.DEGRADED if problem.grade is Grade.NOTE else problem.grade
