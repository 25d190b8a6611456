"""Rewrites the record of a Compose release for the copy of a namespace, because a rollback applies its objects."""

from __future__ import annotations

import base64
import gzip
import json
import zlib
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from steersman.document import Document
from steersman_common.backups import savedobjects as objects
from steersman_common.pods.compose import is_environment
from steersman_common.pods.composereleases import OBJECTS_KEY, RELEASE
from steersman_storage.backup.repository.restic import BackupError

_UNREADABLE: Final = (ValueError, KeyError, TypeError, AttributeError, OSError, EOFError, zlib.error)


def is_record(document: Document) -> bool:
    return objects.core_kind(document) == "ConfigMap" and RELEASE in (document["metadata"].get("labels") or {})


def relocated(record: Document, namespace: str, convert_object: Callable[[Document], Document]) -> Document:
    """Return a record for another namespace, with each of its objects converted. Raises BackupError."""
    try:
        contents = _decoded(record)
        contents["policies"] = [convert_object(policy) for policy in contents["policies"]]
        contents["dns_groups"] = []
        for plan in contents["services"].values():
            plan["workload"] = convert_object(plan["workload"])
            plan["parts"] = [convert_object(part) for part in plan.get("parts", ())]
    except _UNREADABLE as error:
        raise BackupError(
            f"this Compose release record cannot be read ({error!r}). It is left out, because a rollback would act on "
            "the original"
        ) from None
    return record | {"metadata": record["metadata"] | {"namespace": namespace}, "binaryData": _encoded(contents)}


def with_policies(record: Document, convert_policy: Callable[[Document], Document]) -> Document:
    """Return a record with each of its NetworkPolicies converted. An unreadable one, which nobody can apply, stays."""
    try:
        contents = _decoded(record)
        for documents in (contents["policies"], *(plan.get("parts", []) for plan in contents["services"].values())):
            documents[:] = [convert_policy(each) if each["kind"] == "NetworkPolicy" else each for each in documents]
        return record if contents == _decoded(record) else record | {"binaryData": _encoded(contents)}
    except _UNREADABLE:
        return record


def variable_names(documents: Iterable[Document]) -> dict[tuple[str, str], str]:
    """Return the variable for each Secret and key of a service's environment, which only the pod templates tell."""
    names = {}
    for document in documents:
        with suppress(*_UNREADABLE):
            for variable in objects.mappings(_decoded(document) if is_record(document) else document.get("spec")):
                source = (variable.get("valueFrom") or {}).get("secretKeyRef")
                if source and is_environment(source["name"]):
                    names[source["name"], source["key"]] = variable["name"]
    return names


def _decoded(record: Document) -> Document:
    contents: Document = json.loads(gzip.decompress(base64.b64decode(record["binaryData"][OBJECTS_KEY])))
    return contents


def _encoded(contents: Document) -> Document:
    return {OBJECTS_KEY: base64.b64encode(gzip.compress(json.dumps(contents).encode(), mtime=0)).decode()}
