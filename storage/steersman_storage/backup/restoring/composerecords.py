"""Rewrites the record of a Compose release for the copy of a namespace, because a rollback applies its objects."""

from __future__ import annotations

import base64
import gzip
import json
import zlib
from collections.abc import Callable

from steersman.document import Document
from steersman_common.backups import savedobjects as objects
from steersman_common.pods.composereleases import OBJECTS_KEY, RELEASE
from steersman_storage.backup.repository.restic import BackupError


def is_record(document: Document) -> bool:
    return objects.core_kind(document) == "ConfigMap" and RELEASE in (document["metadata"].get("labels") or {})


def relocated(record: Document, namespace: str, convert_object: Callable[[Document], Document]) -> Document:
    """Return a record for another namespace, with each of its objects converted. Raises BackupError."""
    try:
        contents = json.loads(gzip.decompress(base64.b64decode(record["binaryData"][OBJECTS_KEY])))
        contents["policies"] = [convert_object(policy) for policy in contents["policies"]]
        for plan in contents["services"].values():
            plan["workload"] = convert_object(plan["workload"])
            plan["parts"] = [convert_object(part) for part in plan.get("parts", ())]
    except (ValueError, KeyError, TypeError, AttributeError, OSError, EOFError, zlib.error) as error:
        raise BackupError(
            f"this Compose release record cannot be read ({error!r}). It is left out, because a rollback would act on "
            "the original"
        ) from None
    encoded = base64.b64encode(gzip.compress(json.dumps(contents).encode(), mtime=0)).decode()
    return record | {"metadata": record["metadata"] | {"namespace": namespace}, "binaryData": {OBJECTS_KEY: encoded}}
