"""Decides whether `up` has made an object. Only such objects are updated or deleted with their project. Pure.

The project's label is no proof, because `steer expose` and other copies take it along. Every version of `up` has
applied its objects, so the proof is an applied manifest with the label, and with a name or a shape that `up` gives.
"""

from __future__ import annotations

import json
import re
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _ingresses, _names
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_common.changes import LAST_APPLIED

_NETWORK_POLICY: Final = re.compile(r"network-|internal-|no-network")
_HEADLESS_FIELDS: Final = frozenset(("clusterIP", "publishNotReadyAddresses", "selector", "ports"))


def applied(document: Document) -> Document:
    """Return the manifest that was last applied to an object, or an empty one."""
    try:
        manifest = json.loads(document["metadata"].get("annotations", {}).get(LAST_APPLIED, "{}"))
    except ValueError:
        return {}
    return manifest if isinstance(manifest, dict) else {}


def service_of(document: Document) -> str | None:
    """Return the Compose service of a Service, NetworkPolicy or Ingress, or None if it belongs to the whole project."""
    spec = document["spec"]
    labels = spec.get("selector") or spec.get("podSelector", {}).get("matchLabels") or document["metadata"]["labels"]
    return labels.get(SERVICE)


def is_own(document: Document) -> bool:
    """Whether `up` has made a Service, NetworkPolicy, Ingress, ConfigMap or Secret that has a project's label."""
    manifest, name = applied(document), document["metadata"]["name"]
    metadata = manifest.get("metadata") or {}
    if metadata.get("name") != name or PROJECT not in (metadata.get("labels") or {}):
        return False
    if "uid" in metadata or "creationTimestamp" in metadata:  # a user has applied a copy of what the cluster printed
        return False
    if document["kind"] in ("ConfigMap", "Secret"):
        keys = set(manifest.get("data") or manifest.get("binaryData") or ())
        return _names.is_version(name) or keys == {_names.FILE_KEY}
    service, spec = service_of(document), manifest.get("spec") or {}
    if document["kind"] == "Ingress":
        return _ingresses.is_host(manifest)
    if service is None:
        return document["kind"] == "NetworkPolicy" and bool(_NETWORK_POLICY.match(name))
    is_headless = spec.get("clusterIP") == "None" and spec.get("publishNotReadyAddresses")
    has_own_name = name in (_names.address_name(service), _names.published_name(service), _names.backend_name(service))
    return has_own_name or bool(is_headless and spec.keys() <= _HEADLESS_FIELDS)
