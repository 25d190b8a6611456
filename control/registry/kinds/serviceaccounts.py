"""The core group's ServiceAccount. The Secrets that it names are not checked, as in Kubernetes."""

from __future__ import annotations

from control.registry.kinds.core import AGE, NAME
from control.registry.resources import Resource
from control.registry.tables import created

SERVICE_ACCOUNTS = Resource(
    group="",
    version="v1",
    kind="ServiceAccount",
    plural="serviceaccounts",
    short_names=("sa",),
    subresources=("token",),
    columns=(NAME, AGE),
    row=lambda document, now: [document["metadata"]["name"], created(document, now)],
)

RESOURCES = (SERVICE_ACCOUNTS,)
