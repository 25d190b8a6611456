"""Replaces the values in a bug report that may be passwords with markers.

Equal values get equal markers, so a change shows, and a workload's template still equals its revision's. A marker is a
keyed hash, and the key is not in the report.

A password cannot be recognized, and a message may quote any part of it. So a value is replaced because of where it is:

- Secrets, and ConfigMaps outside kube-system
- variables, headers, commands, arguments, and the options of storage drivers, wherever they are in an object
- annotations, except those by which Kubernetes and Steersman take decisions
- the messages of events and conditions, except those that the built-in controllers compose and read back
- every text in a custom resource, because its fields are unknown

Names, labels and images stay.
"""

from __future__ import annotations

import base64
import hmac
import re
from contextlib import suppress
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman_common import pythonpolicies
from steersman_common.changes import LAST_APPLIED
from steersman_control.api.pythonpolicies import definition as policies
from steersman_control.ingress.gateway.definitions import GROUP as GATEWAY_GROUP
from steersman_control.registry import Resource
from steersman_control.registry.custom.definitions import DEFINITIONS

NOT_SECRET: Final = ("", "true", "false")
MAX_COUNT: Final = 999  # a larger number in a custom resource may be a password
KNOWN_GROUPS: Final = (GATEWAY_GROUP, policies.GROUP)  # custom resources whose fields are known
# Fields whose texts are all replaced, at any depth.
FREE_FIELDS: Final = frozenset(
    (
        "attachmentMetadata",
        "message",
        "mountOptions",
        "note",
        "options",
        "parameters",
        "repository",
        "url",
        "volumeAttributes",
    )
)
# The conditions whose messages controllers compare, by kind.
OWN_CONDITIONS: Final = {
    "Deployment": ("Available", "Progressing"),
    "Job": ("Complete", "Failed", "FailureTarget", "SuccessCriteriaMet", "Suspended"),
    "Pod": ("PodScheduled",),
}
# Domains whose annotations stay if they are names, numbers or addresses. Their subdomains count too.
READ_DOMAINS: Final = ("kubernetes.io", "k8s.io", "kube-vip.io", "metallb.io", "metallb.universe.tf", "k3s.cattle.io")
FREE_ANNOTATIONS: Final = re.compile(
    r"ingress\.kubernetes\.io/|^service\.beta\.|/(change-cause|description|last-applied-configuration)$"
)
PLAIN_VALUE: Final = re.compile(r"(?:[\w.:/+-]|, ?){0,253}")
FLAG: Final = re.compile(
    r"(--[A-Za-z][A-Za-z.-]{0,99})(?:(=)(.*))?", re.DOTALL
)  # add-ons are recognized by their flags


class Redactor:
    """Redacts the objects of one report. With `include_values`, only Secrets are redacted."""

    def __init__(self, key: bytes, *, include_values: bool = False) -> None:
        self._key = key
        self._include_values = include_values

    def redact(self, resource: Resource, document: Document) -> Document:
        """Return an object with markers. The argument may be changed."""
        if resource.qualified == "secrets":
            self._redact_data(document, encoded="data", plain="stringData")
            document["metadata"].get("annotations", {}).pop(LAST_APPLIED, None)
        if self._include_values:
            return document
        if resource.qualified == "configmaps" and _is_users(document):
            self._redact_data(document, encoded="binaryData", plain="data")
        if resource.qualified in ("secrets", "configmaps", DEFINITIONS.qualified):  # their keys are not fields
            return document | {"metadata": self._known(document["metadata"])}
        if (resource.is_custom and resource.group not in KNOWN_GROUPS) or _is_foreign_revision(resource, document):
            return self._unknown(document)
        redacted: Document = self._known(document)
        if resource.kind == "Event":
            self._replace_annotations(redacted["metadata"])
        elif not resource.is_custom:
            _restore_own_messages(resource.kind, document, redacted)
        return redacted

    def _marker(self, text: str) -> str:
        return f"redacted {hmac.digest(self._key, text.encode(), 'sha256').hex()[:12]}"

    def _redact_data(self, document: Document, *, encoded: str, plain: str) -> None:
        for name, value in (document.get(encoded) or {}).items():
            document[encoded][name] = base64.b64encode(self._marker(str(value)).encode()).decode()
        for name, value in (document.get(plain) or {}).items():
            document[plain][name] = self._marker(str(value))

    def _unknown(self, document: Document) -> Document:
        """Keep only an object's identity and shape."""
        metadata = document["metadata"]
        metadata.pop("managedFields", None)  # the keys of lists are values
        self._replace_annotations(metadata)
        kept = ("apiVersion", "kind", "metadata")
        return {field: value if field in kept else self._all(value) for field, value in document.items()}

    def _replace_annotations(self, metadata: Document) -> None:
        if "annotations" in metadata:
            metadata["annotations"] = self._all(metadata["annotations"])

    def _all(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {field: self._all(item) for field, item in value.items()}
        if isinstance(value, list):
            return [self._all(item) for item in value]
        if isinstance(value, str):
            return value if value in NOT_SECRET else self._marker(value)
        return 0 if isinstance(value, int | float) and abs(value) > MAX_COUNT else value

    def _known(self, value: Any, field: str = "") -> Any:
        """Redact the value of a field by the names of the fields in it."""
        if isinstance(value, list):
            return [self._known(item, field) for item in value]
        if not isinstance(value, dict):
            return value
        return {name: self._field(value, field, name) for name in value}

    def _field(self, parent: Document, parent_name: str, name: str) -> Any:
        value = parent[name]
        if name in ("labels", "matchLabels", "nodeSelector", "selector", "managedFields"):  # their keys are not fields
            return value
        if name == "annotations" and isinstance(value, dict):
            return {key: self._annotation(key, str(text)) for key, text in value.items()}
        if name in ("command", "args") and isinstance(value, list):
            return [self._argument(str(argument)) for argument in value]
        if name in FREE_FIELDS or (name == "value" and "name" in parent) or (parent_name, name) == ("httpGet", "path"):
            return value if isinstance(value, int) else self._all(value)
        return self._known(value, name)

    def _argument(self, argument: str) -> Any:
        if flag := FLAG.fullmatch(argument):
            name, equals, value = flag.groups("")
            return f"{name}{equals}{self._all(value)}"
        return self._all(argument)

    def _annotation(self, key: str, text: str) -> Any:
        domain = key.rpartition("/")[0]
        if domain == "steersman.io":
            with suppress(msgspec.DecodeError):  # such as the health check of a Compose service
                content = msgspec.json.decode(text)
                if (redacted := self._known(content)) != content:
                    return msgspec.json.encode(redacted).decode()
            return text
        is_read = any(f".{domain}".endswith(f".{known}") for known in READ_DOMAINS)
        if is_read and not FREE_ANNOTATIONS.search(key) and PLAIN_VALUE.fullmatch(text):
            return text
        return self._all(text)


def _is_users(config_map: Document) -> bool:
    metadata = config_map["metadata"]
    is_root_ca = metadata["name"] == "kube-root-ca.crt" and list(config_map.get("data") or ()) == ["ca.crt"]
    return metadata["namespace"] != "kube-system" and not is_root_ca


def _is_foreign_revision(resource: Resource, document: Document) -> bool:
    """Whether an object is a ControllerRevision that holds something else than a pod template."""
    if resource.kind != "ControllerRevision":
        return False
    data = document.get("data")
    spec = data.get("spec") if isinstance(data, dict) and len(data) == 1 else None
    return not (isinstance(spec, dict) and list(spec) == ["template"])


def _restore_own_messages(kind: str, original: Document, redacted: Document) -> None:
    """Put back the messages that quote nothing that a user or another program wrote."""
    if kind not in OWN_CONDITIONS:
        return
    for index, condition in enumerate(original.get("status", {}).get("conditions") or ()):
        message = condition.get("message", "")
        quotes_policy = pythonpolicies.FAILURE.search(message) or pythonpolicies.FILTERED.search(message)
        quotes_error = condition.get("reason") == "ReplicaSetCreateError"
        if condition["type"] in OWN_CONDITIONS[kind] and not quotes_policy and not quotes_error:
            redacted["status"]["conditions"][index] = condition
