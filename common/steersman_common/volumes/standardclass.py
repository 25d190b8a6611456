"""The StorageClass `standard` of labs and test clusters, which manifests for kind and minikube name.

The class is a placeholder. Many manifests and charts bring their own class of this name and expect it to be absent, so
theirs replaces it:

- A create request or a server-side apply overwrites it as if it did not exist.
- A client-side apply finds a last-applied configuration, and so removes every field that its manifest lacks. That
  includes the annotation PLACEHOLDER, and such an update may change immutable fields. So may its undo.
- Helm refuses to install over an object that is not of its release, so it does not find the placeholder.
- A restore or a migration brings its own class.

Other changes, such as making it the default class, leave it a placeholder. It is created once, with the cluster. Its
volumes record their own provisioner, path and size mode, so they outlive it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document, annotations_of
from steersman_common.changes import LAST_APPLIED
from steersman_common.volumes.local import WATCHED, shared_class

KIND: Final = "StorageClass"
NAME: Final = "standard"
PLACEHOLDER: Final = "steersman.io/placeholder"


def placeholder() -> Document:
    """Return the class. As on kind and minikube, its volumes are directories whose size is not enforced."""
    annotations = {PLACEHOLDER: "true"}
    metadata = {"name": NAME, "annotations": annotations}
    document = shared_class() | {"metadata": metadata, "parameters": {"size": WATCHED}}
    annotations[LAST_APPLIED] = json.dumps(document, separators=(",", ":"))
    return document


def is_placeholder(document: Mapping[str, Any]) -> bool:
    """Return whether an object of any kind is the class that `placeholder` returns, perhaps with small changes."""
    return (
        document.get("kind") == KIND
        and document["metadata"].get("name") == NAME
        and PLACEHOLDER in annotations_of(document)
    )


def replaces(new: Mapping[str, Any], old: Mapping[str, Any]) -> bool:
    """Return whether `old` is the placeholder, and `new` is a complete class of the user's own."""
    return is_placeholder(old) and bool(new.get("provisioner")) and PLACEHOLDER not in annotations_of(new)
