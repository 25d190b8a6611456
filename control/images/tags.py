"""Looks up a tag as a pod's node would: among the images of the pod's namespace, and then among the cluster's."""

from __future__ import annotations

import datetime as dt
from contextlib import suppress

from control.images import history
from control.images.names import ImageNames
from control.images.scopes import Scope
from control.images.usage import ImageUsage
from steersman_common.images import namespaces
from steersman_common.images.reference import ImageNameError, Reference


def digests_of_tag(names: ImageNames, scope: Scope, tag: Reference, now: dt.datetime) -> list[str]:
    """Return a tag's current image, and then its kept ones. The list is empty if the registry has no such tag."""
    for namespace in (scope.namespace, ""):
        with suppress(ImageNameError):
            image = names.get(namespaces.qualified(tag, namespace).repository, tag.tag)
            if image is not None and scope.can_use(image):
                kept = history.kept(image, now, ImageUsage(names.store).by_workload_or_revision)
                return [entry.digest for entry in (image, *kept)]
    return []
