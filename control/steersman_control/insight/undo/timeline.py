"""The history of one object, including an object whose CustomResourceDefinition has been deleted."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

import msgspec

from steersman.document import Document
from steersman.types.core import ObjectReference
from steersman_common.backups.savedobjects import controller_of, is_ephemeral_claim
from steersman_common.cluster.namespacedefaults import DEFAULT_ACCOUNT, ROOT_CA
from steersman_control.insight.undo.actors import change_undone_by
from steersman_control.insight.why.clues.story import is_person, writer
from steersman_control.insight.why.cluster.source import Written
from steersman_control.insight.why.cluster.view import View
from steersman_control.registry import Resource
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.store.history import PastWrite

CLAIMS: Final = "persistentvolumeclaims"
VOLUMES: Final = "persistentvolumes"
JOBS: Final = "jobs.batch"
LEASES: Final = "leases.coordination.k8s.io"
NAMESPACE_DEFAULTS: Final = (("serviceaccounts", DEFAULT_ACCOUNT), ("configmaps", ROOT_CA))
_RECREATED_BY_CONTROLLER: Final = (
    "pods",
    "replicasets.apps",
    "controllerrevisions.apps",
    "endpointslices.discovery.k8s.io",
)
_MAINTAINED: Final = ("endpoints", LEASES, "ipaddresses.networking.k8s.io")


def is_terminating(document: Document) -> bool:
    """Whether the deletion of an object has been requested."""
    return "deletionTimestamp" in document["metadata"]


def owners_of(document: Document) -> list[Document]:
    """The owner references of an object."""
    return list(document["metadata"].get("ownerReferences") or ())


@dataclass(frozen=True)
class Version:
    """One write of an object."""

    write: PastWrite
    previous_write: PastWrite | None

    @property
    def revision(self) -> int:
        return self.write.kv.mod_revision

    @property
    def actor(self) -> str:
        return self.write.cause.actor

    @cached_property
    def before(self) -> Document | None:
        """The object before the write. None if it did not exist, or if that state is no longer in the history."""
        return _document(self.previous_write)

    @cached_property
    def after(self) -> Document | None:
        return _document(self.write)

    @property
    def creates(self) -> bool:
        return not self.write.deleted and self.write.kv.create_revision == self.revision

    @property
    def starts_deletion(self) -> bool:
        was_alive = self.before is None or not is_terminating(self.before)
        return was_alive and (self.after is None or is_terminating(self.after))

    def blame(self) -> str:
        """The conflict message that names this write and its author."""
        return f"{writer(self.actor)} has changed it since (revision {self.revision})"


@dataclass(frozen=True)
class Timeline:
    """The retained writes of one store key, oldest first. There is at least one."""

    key: str
    resource: Resource
    namespace: str
    name: str
    versions: Sequence[Version]

    @property
    def now(self) -> Document | None:
        return self.versions[-1].after

    @property
    def creation(self) -> Version | None:
        """The write that created the newest object of this name, if it is still in the history."""
        return next((version for version in reversed(self.versions) if version.creates), None)

    @property
    def is_restored(self) -> bool:
        """Whether the object exists, and an undo created it."""
        return self.now is not None and self.creation is not None and change_undone_by(self.creation.actor) > 0

    @property
    def is_namespace_default(self) -> bool:
        return (self.resource.qualified, self.name) in NAMESPACE_DEFAULTS

    @cached_property
    def reference(self) -> ObjectReference:
        document = next(filter(None, (version.after for version in reversed(self.versions))), {})
        return ObjectReference(
            api_version=document.get("apiVersion", self.resource.api_version),
            kind=document.get("kind", self.resource.kind),
            namespace=self.namespace,
            name=self.name,
        )

    def at(self, revision: int) -> Version | None:
        return next((version for version in self.versions if version.revision == revision), None)

    def edits_after(self, revision: int) -> list[Version]:
        """The later writes of users."""
        return [version for version in self.versions if version.revision > revision and is_person(version.actor)]

    def containers(self, document: Document) -> set[str]:
        """Return the objects whose deletion cascades to this object.

        Its namespace and CRD are identified by key, and its owners by UID.
        """
        keys = {f"/core/namespaces/{self.namespace}", DEFINITIONS.key("", self.resource.qualified)}
        return keys | {owner["uid"] for owner in owners_of(document)}

    def is_generated(self, document: Document) -> bool:
        """Whether a controller creates this object again whenever it is needed."""
        resource = self.resource.qualified
        if resource == CLAIMS:
            return is_ephemeral_claim(document)
        if resource == JOBS:  # an operator would run its finished Job again
            return controller_of(document).get("kind") == "CronJob"
        if resource in _RECREATED_BY_CONTROLLER:
            return bool(controller_of(document))
        if (resource, self.name) == ("serviceaccounts", DEFAULT_ACCOUNT):
            customized = document["metadata"].keys() & {"labels", "annotations"}
            return not customized and document.keys() <= {"apiVersion", "kind", "metadata"}
        return self.is_namespace_default or (resource in _MAINTAINED and not self.edits_after(0))


def timeline_of(view: View, key: str) -> Timeline | None:
    """The history of a key. None for events, and for keys that are not objects."""
    object_id = view.resolve_key(key) or _unserved_place(key)
    writes = (
        list(reversed(view.writes(*object_id)))
        if object_id is not None and object_id[0].prefix != "/core/events/"
        else []
    )
    if object_id is None or not writes:
        return None
    return Timeline(key, *object_id, list(map(Version, writes, [None, *writes])))


def versions_of(view: View, writes: Iterable[Written]) -> Iterator[tuple[Timeline, Version]]:
    """Yield each object version that the writes produced, with the object's timeline."""
    timelines: dict[str, Timeline | None] = {}
    for write in writes:
        for key in write.keys:
            if key not in timelines:
                timelines[key] = timeline_of(view, key)
            if (timeline := timelines[key]) and (version := timeline.at(write.revision)):
                yield timeline, version


def _unserved_place(key: str) -> tuple[Resource, str, str] | None:
    """Split the key of a custom resource whose CRD is deleted into resource, namespace and name.

    The resource is a placeholder that is sufficient to read history and check permissions.
    """
    match key.split("/"):
        case ["", group, plural, *namespace, name] if "." in group:
            resource = replace(DEFINITIONS, group=group, plural=plural, kind=plural, namespaced=bool(namespace))
            return resource, "".join(namespace), name
    return None


def _document(write: PastWrite | None) -> Document | None:
    return msgspec.json.decode(write.kv.value) if write is not None and not write.deleted else None
