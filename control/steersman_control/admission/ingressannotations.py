"""Warns of unsupported annotations on an Ingress, and refuses snippets and Ingresses that are too large.

This applies only to Ingresses that the built-in proxies serve, because another controller may support more.
"""

from __future__ import annotations

import msgspec

from steersman.errors import ApiError
from steersman.types.ingress import Ingress
from steersman_common.components import conflicts
from steersman_control.admission.chain import DELETE, Request, View
from steersman_control.admission.foreignsettings import ingress_rule
from steersman_control.ingress.ingresses import size_problem, translate
from steersman_control.ingress.joining import overridden
from steersman_control.ingress.nginx.annotations import SNIPPETS, settings_of, snippet_problem
from steersman_control.ingress.nginx.values import PREFIX


def validate(request: Request, view: View) -> ApiError | None:
    if request.operation == DELETE or request.subresource or not request.concerns("ingresses", "networking.k8s.io"):
        return None
    typed = msgspec.convert(request.subject, Ingress)
    rule = ingress_rule(view)
    if not rule.serves(typed):
        if rule.is_switched_off(typed) and not rule.switch.installed:
            request.warnings.append(f"Ingress {request.name}: {conflicts.of_unserved_ingress(rule.switch).message}")
        return None
    for name in sorted(SNIPPETS):
        if PREFIX + name in typed.metadata.annotations:
            return request.forbidden(snippet_problem(name))
    settings = settings_of(typed)
    if (problem := size_problem(typed, settings)) and not _was_too_large(request):
        return request.forbidden(problem)
    translated = translate(typed)
    request.warnings += (*translated.problems, *translated.ignored)
    request.warnings += (message for _, message in overridden([translated]))
    return None


def _was_too_large(request: Request) -> bool:
    """Whether the stored Ingress is over the limits already. It may then be changed, to remove a finalizer for example."""
    if request.old is None:
        return False
    stored = msgspec.convert(request.old, Ingress)
    return bool(size_problem(stored, settings_of(stored)))
