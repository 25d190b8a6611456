"""Looks up a tag as a pod's node would: among the images of the pod's namespace, and then among the cluster's."""

from __future__ import annotations

from contextlib import suppress

from steersman_common.images import namespaces
from steersman_common.images.reference import ImageNameError, Reference
from steersman_control.images.names import ImageNames, NamedImage
from steersman_control.images.scopes import Scope


def find_tag(names: ImageNames, scope: Scope, tag: Reference) -> NamedImage | None:
    """Return the record of a tag, or None if the registry has no such tag."""
    for namespace in (scope.namespace, ""):
        with suppress(ImageNameError):
            image = names.get(namespaces.qualified(tag, namespace).repository, tag.tag)
            if image is not None and scope.can_use(image):
                return image
    return None
