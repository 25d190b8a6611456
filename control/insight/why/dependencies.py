"""Follows a logged error to the Service that it names, so that the answer gives that Service's problem."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from control.insight.why import lookups, services
from control.insight.why.explanation import Explanation, Grade, label
from control.insight.why.fixes import in_namespace
from control.insight.why.view import View
from steersman.types import Service

# How resolvers and wait loops name a host that they cannot find.
_UNRESOLVED: Final = re.compile(
    r"(?:bad address|server can't find|nslookup: can't resolve|could not (?:resolve host:?|translate host name)|"
    r"tcp: lookup|ENOTFOUND|UnknownHostException:|host not found in upstream) "
    r"['\"]?(?P<host>[a-z0-9][a-z0-9.-]*[a-z0-9])",
    re.IGNORECASE,
)
_CONNECTION: Final = re.compile(r"connect|refused|timed? ?out|unreachable|waiting for", re.IGNORECASE)
_HOST: Final = re.compile(r"[a-z0-9][a-z0-9.-]{0,251}[a-z0-9]")


def followed(view: View, namespace: str, explanation: Explanation) -> Explanation:
    """Extend an explanation with the missing or unreachable Service that its log lines name, if any."""
    for line in reversed(explanation.logged):
        if (match := _UNRESOLVED.search(line)) and (absent := lookups.absent_service(view, namespace, match["host"])):
            return _continued(explanation, Explanation(grade=Grade.WRONG, state="", cause=absent[0], remedy=absent[1]))
        for host in _HOST.findall(line) if _CONNECTION.search(line) else ():
            service_key = lookups.service_of(host, namespace)
            if service_key is None or view.get(Service, *service_key) is None:
                continue
            problem = services.backend_problem(view, *service_key)
            if problem is not None and problem.grade is Grade.WRONG and problem.origin != explanation.origin:
                origin = (problem.origin or label("service", service_key[1])) if service_key[0] == namespace else ""
                cause = f"Service {service_key[1]} is unreachable: {problem.cause}"
                remedy = in_namespace(problem.remedy, service_key[0])
                return _continued(explanation, replace(problem, cause=cause, remedy=remedy, origin=origin))
    return explanation


def _continued(explanation: Explanation, problem: Explanation) -> Explanation:
    """Append a dependency's problem to an explanation's cause, and use the dependency's remedy."""
    return replace(
        explanation,
        grade=min(explanation.grade, problem.grade),
        cause=f"{explanation.cause}, and {problem.cause}",
        remedy=problem.remedy,
        findings=(*explanation.findings, *problem.findings),
        origin=problem.origin or explanation.origin,
        undecided=problem.undecided,
    )
