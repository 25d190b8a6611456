"""The plan of a migration: the objects to create, the data to copy, the workloads to stop, and the findings."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_cli.migration.inventory import CLAIM, Inventory, title, uid
from steersman_common.backups.savedobjects import (
    ORDER,
    controller_of,
    core_kind,
    dependents_first,
    is_history,
    owner_uids,
)
from steersman_common.volumes.builder import Settings, enlarged_capacity, restored_capacity

# Annotations in the target cluster. The first two hold the UID of the source cluster's namespace kube-system.
MIGRATED_FROM: Final = "steersman.io/migrated-from"  # on every object that a migration created
COMPLETED: Final = "steersman.io/migration-completed"  # on a namespace, which a repeated migration then leaves alone
EXCLUDED: Final = "steersman.io/migration-excluded"  # beside COMPLETED: that run's --exclude patterns, one per line
# On a claim. In the source, it names the node that has a hostPath volume's data. In the target, it names the node that
# receives the copy.
DATA_NODE: Final = "steersman.io/data-node"

FOUNDATIONS: Final = ("Namespace", "CustomResourceDefinition", "StorageClass", "PriorityClass", "RuntimeClass")
API_EXTENSIONS: Final = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration", "APIService")
# "" stands for all other kinds. Webhooks come last, because they would refuse objects until their servers run.
CREATION_ORDER: Final = (
    *FOUNDATIONS,
    "PersistentVolume",
    CLAIM,
    "ClusterRole",
    "ClusterRoleBinding",
    "IngressClass",
    *ORDER,
    "",
    *API_EXTENSIONS,
)


class Level(StrEnum):
    LEFT_OUT = "left-out"
    TRANSLATED = "translated"
    WARNING = "warning"
    PROBLEM = "problem"  # the migration needs --partial
    BLOCKER = "blocker"  # the migration would endanger data


class Finding(NamedTuple):
    level: Level
    subject: str
    message: str


@dataclass(frozen=True, slots=True)
class Options:
    """The user's choices. No `namespaces` means all, except those of the source's own components."""

    namespaces: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    node: str = ""
    copy_network_volumes: bool = False

    def excludes(self, document: Document) -> bool:
        return any(fnmatchcase(title(document), pattern) for pattern in self.exclude)


@dataclass(slots=True)
class Copy:
    """A claim whose data is copied.

    Attributes:
        volume: its PersistentVolume in the source.
        settings: the settings of its PersistentVolume in this cluster.
        pinned_to: the source node that has the data, if the source's volume does not record that.
        node: the node that receives the data.
        size: the bytes in use, if they could be measured.
        is_done: an earlier run has copied the data.
    """

    claim: Document
    volume: Document
    settings: Settings
    pinned_to: str = ""
    node: str = ""
    size: int | None = None
    is_done: bool = False

    @property
    def capacity(self) -> str:
        """The capacity of the source's volume, or the claim's request if that is larger."""
        return restored_capacity(self.claim, self.volume)

    def enlarged_for(self, size: int) -> str:
        """Return the capacity that `size` bytes of data need, or "" if the source's capacity is enough."""
        return enlarged_capacity(self.capacity, size)


@dataclass(slots=True)
class Plan:
    """A migration's plan.

    Attributes:
        source: the source's objects, as they were before the migration stopped any.
        target: this cluster's claims, namespaces, nodes, classes and other cluster-wide objects.
        served: the API group and kind of everything that this cluster serves.
        completed: the requested namespaces that an earlier run has migrated. They are not in `namespaces`.
        objects: the objects to create, by their UID in the source.
        workloads: the source's workloads to stop.
    """

    options: Options
    source: Inventory
    target: Inventory
    served: set[tuple[str, str]]
    namespaces: list[str] = field(default_factory=list)
    completed: list[str] = field(default_factory=list)
    objects: dict[str, Document] = field(default_factory=dict)
    copies: list[Copy] = field(default_factory=list)
    workloads: list[Document] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    _noted: set[tuple[str, str]] = field(default_factory=set)

    def note(self, level: Level, subject: Document | str, message: str) -> None:
        finding = Finding(level, subject if isinstance(subject, str) else title(subject), message)
        if (finding.subject, message) not in self._noted:
            self._noted.add((finding.subject, message))
            self.findings.append(finding)

    def drop(self, level: Level, document: Document, message: str) -> None:
        """Do not create an object, and record why."""
        if level is Level.PROBLEM and uid(document) in map(uid, self.workloads):
            message += ". With --partial, the source's version is stopped, and runs nowhere. --exclude keeps it running"
        self.note(level, document, message)
        self.objects.pop(uid(document), None)
        self.drop_history(document)

    def drop_history(self, workload: Document) -> None:
        for revision in self.of_kind("ReplicaSet", "ControllerRevision"):
            if is_history(revision) and controller_of(revision)["uid"] == uid(workload):
                del self.objects[uid(revision)]

    def of_kind(self, *kinds: str) -> list[Document]:
        return [document for document in self.objects.values() if core_kind(document) in kinds]

    def at(self, *levels: Level) -> list[Finding]:
        return [finding for finding in self.findings if finding.level in levels]

    def stages(self) -> tuple[list[Document], list[Document]]:
        """The objects to create before the data is copied, and those to create afterwards, each in order."""
        owners = {uid(document): owner_uids(document) for document in self.objects.values()}

        def position(document: Document) -> tuple[int, int]:
            stage = CREATION_ORDER.index(kind if (kind := core_kind(document)) in CREATION_ORDER else "")
            return stage, dependents_first(uid(document), owners)

        ordered, count = sorted(self.objects.values(), key=position), len(self.of_kind(*FOUNDATIONS))
        return ordered[:count], ordered[count:]
