"""A user who may list or delete a namespace's claims may do the same with its TrashedVolumes.

TrashedVolumes outlive their namespace, so they are cluster-scoped, and a role in a namespace cannot name them.
"""

from __future__ import annotations

from steersman_common.volumes.trash import TrashedVolume
from steersman_control.api.authorization.access import Access
from steersman_control.registry import decode_stored
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.registry.kinds.trashedvolumes import TRASHED_VOLUMES
from steersman_control.store.interface import Store


def access_to_claims(store: Store, access: Access) -> Access | None:
    """Return the access to claims that also authorizes a request for TrashedVolumes, or None if there is none."""
    if (access.group, access.resource, access.subresource) != (TRASHED_VOLUMES.group, TRASHED_VOLUMES.plural, ""):
        return None
    if access.verb == "list":
        selector = dict(access.fields)
        name, uid = selector.get("spec.namespace", ""), selector.get("spec.namespaceUID", "")
    elif access.verb == "delete" and (stored := store.peek(TRASHED_VOLUMES.key("", access.name))) is not None:
        spec = TrashedVolume.decode(stored.value).spec
        name, uid = spec.namespace, spec.namespace_uid
    else:
        return None
    namespace = store.peek(NAMESPACES.key("", name))
    if namespace is None or decode_stored(namespace.value)["metadata"]["uid"] != uid:
        return None  # the namespace was deleted or recreated
    return Access(access.verb, "", "persistentvolumeclaims", name)
