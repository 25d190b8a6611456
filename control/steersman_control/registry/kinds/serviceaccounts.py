"""The core group's ServiceAccount. The Secrets that it names are not checked, as in Kubernetes."""

from __future__ import annotations

from steersman.document import Document
from steersman_common.pods.mountablesecrets import ENFORCE
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Resource
from steersman_control.registry.tables import created


def _keep_secret_names(document: Document, _old: Document | None = None) -> None:
    """Reduce the references to Secrets to their names, because an account can only use those of its namespace."""
    if "secrets" in document:
        document["secrets"] = [{"name": secret["name"]} if "name" in secret else {} for secret in document["secrets"]]


def _warnings(document: Document, old: Document | None) -> list[str]:
    if old is not None and ENFORCE in old["metadata"].get("annotations", ()):
        return []
    if ENFORCE not in document["metadata"].get("annotations", ()):
        return []
    advice = "prefer separate namespaces to isolate access to mounted secrets"
    return [f"metadata.annotations[{ENFORCE}]: deprecated in v1.32+; {advice}"]


SERVICE_ACCOUNTS = Resource(
    group="",
    version="v1",
    kind="ServiceAccount",
    plural="serviceaccounts",
    short_names=("sa",),
    subresources=("token",),
    prepare_for_create=_keep_secret_names,
    prepare_for_update=_keep_secret_names,
    warn=_warnings,
    columns=(NAME, AGE),
    row=lambda document, now: [document["metadata"]["name"], created(document, now)],
)

RESOURCES = (SERVICE_ACCOUNTS,)
