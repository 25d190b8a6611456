"""Explains an APIService whose server does not answer."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from steersman.answers import Finding
from steersman.document import Document
from steersman_control.autoscale.adapters import CUSTOM, EXTERNAL
from steersman_control.insight.health.conventions.conditions import conditions_of
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, wrong
from steersman_control.insight.why.fixes import advise_check
from steersman_control.insight.why.observe.network import services

KIND: Final = "apiregistration.k8s.io/v1/APIService"
BUILT_IN: Final = ("metrics.k8s.io", CUSTOM, EXTERNAL)  # an APIService replaces the members' own version of these


def serving(view: View, group: str) -> Document | None:
    """Return the APIService that sends an API group to a Service, if the caller may see one."""
    remote = (document for document in view.list(KIND) if document["spec"].get("service"))
    return next((document for document in remote if document["spec"].get("group") == group), None)


def examine(view: View, document: Document) -> Iterator[Explanation]:
    """Explain why an APIService is unavailable. Yield nothing if it is available, or has no Service."""
    spec = document["spec"]
    service = document["spec"].get("service")
    failures = [entry for entry in conditions_of(document.get("status")) if entry.get("status") == "False"]
    if not (service and failures):
        return
    namespace = service["namespace"]
    name = service["name"]
    message = failures[0].get("message", "")
    problem = services.backend_problem(view, namespace, name, str(service.get("port", "")))
    backend = Ref("Service", namespace, name)
    cause = Cause(
        "api-service-unavailable",
        "{object} in namespace {namespace} does not serve the API: {message}",
        object=backend,
        namespace=namespace,
        message=message,
    )
    if problem is not None:
        cause = (
            problem.cause
            if problem.cause.names(backend)
            else problem.cause.wrapped("{object} is down: {cause}", object=backend)
        )
    text = f"restore the pods of Service {name}, or delete APIService {document['metadata']['name']}"
    if spec.get("group") in BUILT_IN:
        text += " to get the built-in API back"
    unavailable = wrong("is unavailable", cause, advise_check(text, "steer why service/{}", name, namespace=namespace))
    yield replace(unavailable, findings=(Finding(text=f"{failures[0].get('reason')}: {message}"),))
