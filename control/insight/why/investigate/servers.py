"""Leads from a client that logs errors to a server that is ready, but has a problem of its own.

`dependencies.py` has the servers that cannot be reached. A server's problem is always mentioned. It changes the fix, and
makes the client's errors a problem, only if the error comes from a server: it has that Service's address, or it has no
address and reports a reply or a failed connection.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from control.insight.why.clues import errors, graph
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, Grade, context, label
from control.insight.why.fixes import advise_check
from control.insight.why.investigate import reasoning
from control.insight.why.investigate.reasoning import Report
from control.insight.why.observe.applications import dependencies
from control.insight.why.observe.network import packets, services
from control.insight.why.observe.pods import pods
from steersman.answers import Finding
from steersman.document import Document
from steersman.types import Pod, Service

MAX_PODS: Final = 3  # examined for each Service
MAX_DEPTH: Final = 2  # servers of servers

Explain = Callable[[graph.Key, Document], Explanation]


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
    sources = [service for service in used if _may_come_from(view, report, service)]
    if report.lacks_connection:
        endpoints = [pod for service in sources for pod in services.endpoints(view, service)]
        if isinstance(loss := packets.large_packets_lost(view, client, endpoints), Explanation):
            return _caused_by_network(problem, loss)
    for service in sorted(used, key=lambda service: service not in sources):
        for server in services.endpoints(view, service)[:MAX_PODS]:
            if fault := _fault_of(view, server, report, explain):
                mentioned = _with_server(problem, service, server, fault)
                return _led_to(view, mentioned, server, fault) if service in sources else mentioned
    return problem


def _may_come_from(view: View, report: Report, service: Service) -> bool:
    if named := dependencies.addressed(view, report.pod, report.telling):
        return graph.key(view, "Service", service.namespace, service.name) in named
    is_remote = report.lacks_connection or errors.is_relayed(report.telling)
    return is_remote and not errors.names_address(report.telling)


def _fault_of(view: View, server: Pod, report: Report, explain: Explain) -> Explanation | None:
    """Return a server's problem. A slow server explains only a failed connection, such as a timeout."""
    document = view.get("Pod", server.namespace, server.name)
    if document is None:
        return None
    fault = explain(graph.key(view, "Pod", server.namespace, server.name), document)
    is_slow = fault.rule not in ("", "failed-lookups")
    return fault if fault.grade <= Grade.DEGRADED and (report.lacks_connection or not is_slow) else None


def _with_server(problem: Explanation, service: Service, server: Pod, fault: Explanation) -> Explanation:
    text = f"it uses Service {service.name}, whose pod {server.name} has a problem: {fault.cause}"
    finding = Finding(text=f"Pod {server.name} {fault.state}", object=label("pod", server.name))
    return replace(problem, details=(*problem.details, context(text)), findings=(finding, *problem.findings))


def _led_to(view: View, problem: Explanation, server: Pod, fault: Explanation) -> Explanation:
    assert problem.pod is not None
    remedy = advise_check("check the server first", "steer why pod/{}", server.name, namespace=server.namespace)
    origin = problem.origin
    if server.namespace == problem.pod.namespace:
        origin = fault.origin or pods.workload_ref(view, server)
    return replace(problem, grade=_at_least_degraded(problem), remedy=remedy, origin=origin)


def _caused_by_network(problem: Explanation, loss: Explanation) -> Explanation:
    details = (*problem.details, context(problem.cause))
    return replace(
        loss, grade=_at_least_degraded(problem), state=problem.state, pod=problem.pod, log=problem.log, details=details
    )


def _at_least_degraded(problem: Explanation) -> Grade:
    """A pod that is still starting keeps waiting."""
    return Grade.DEGRADED if problem.grade is Grade.NOTE else problem.grade
