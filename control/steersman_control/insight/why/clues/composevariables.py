"""Reads the variables of a Compose service, which are in a Secret under numbered keys, as if its template had them.

Rules then find a wrong value, and the variable that a release has changed, under the variable's own name. The Secret is
read with the caller's rights. Its values are marked as `Hidden`, and an answer lists their fields without them.
"""

from __future__ import annotations

import base64
from typing import Any

from steersman.document import Document
from steersman.types import Pod, Secret
from steersman.types.core import Container
from steersman_common.pods.compose import is_environment
from steersman_control.insight.why.cluster.view import View, per_view


class Hidden(str):
    """A value from a Secret."""

    __slots__ = ()


def inlined(view: View, namespace: str, document: Document) -> Document:
    """Return a pod or a workload with the values of its Compose variables. Anything else is returned as it is."""
    spec = document.get("spec")
    if not isinstance(spec, dict):
        return document
    if isinstance(spec.get("template"), dict):
        return document | {"spec": spec | {"template": inlined(view, namespace, spec["template"])}}
    if not isinstance(spec.get("containers"), list):
        return document
    containers = [_container(view, namespace, container) for container in spec["containers"]]
    return document | {"spec": spec | {"containers": containers}}


def values(view: View, pod: Pod, container: Container) -> dict[str, str]:
    """Return a container's literal variables and its Compose variables. Any other has an empty value."""
    variables = _container(view, pod.namespace, container.to_dict()).get("env") or ()
    return {variable["name"]: variable.get("value", "") for variable in variables}


def _container(view: View, namespace: str, container: Any) -> Any:
    """A custom resource may have anything in the place of a container or a variable."""
    match container:
        case {"env": [*variables]}:
            return container | {"env": [_variable(view, namespace, variable) for variable in variables]}
    return container


def _variable(view: View, namespace: str, variable: Any) -> Any:
    match variable:
        case {"name": name, "valueFrom": {"secretKeyRef": {"name": str(secret), "key": str(key)}}}:
            if is_environment(secret) and (value := _data(view, namespace, secret).get(key)) is not None:
                return {"name": name, "value": value}
    return variable


@per_view
def _data(view: View, namespace: str, name: str) -> dict[str, Hidden]:
    secret = view.get(Secret, namespace, name) or Secret()
    return {key: Hidden(base64.b64decode(value or "").decode(errors="replace")) for key, value in secret.data.items()}
