"""The cluster as arrays: one row per node, changed in place as nodes and pods change.

Amounts are int64 values in millicores, bytes or units. A row exists while its node exists or has pods. A row without a
node is not `alive`, and is never chosen. Label values are encoded as integers, so that selecting a zone's nodes is a
single array comparison. These columns are built on first use, and dropped when nodes change.

A placed pod is either bound or assumed to be bound. `place` replaces the entry with the same UID, so the watch event that
confirms an assumption changes nothing.
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import numpy as np
import numpy.typing as npt
from msgspec.structs import replace

from steersman import quantity
from steersman.types import Namespace, Node
from steersman.types.core import Taint
from steersman_common.network.externaladdresses import public_addresses
from steersman_common.volumes import failover
from steersman_common.wellknown import HOSTNAME, UNREACHABLE_TAINT
from steersman_control.scheduler.counts import Counts, PodCounts
from steersman_control.scheduler.images import NodeImages
from steersman_control.scheduler.pod import PODS, PodInfo, PodSelection, WeightedPodTerm
from steersman_control.scheduler.siblings import SiblingLookup
from steersman_control.scheduler.volumes import VolumeLookup

Mask = npt.NDArray[np.bool_]
Amounts = npt.NDArray[np.int64]
Scores = npt.NDArray[np.float64]
Marks = npt.NDArray[np.uint32]

FIRST_ROWS = 16
BASIC = ("cpu", "memory", "ephemeral-storage", PODS)


class NodeTable:
    """Nodes and the pods on them."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self.rows: dict[str, int] = {}
        self.resources: dict[str, int] = {name: index for index, name in enumerate(BASIC)}
        self.allocatable: Amounts = np.zeros((len(BASIC), FIRST_ROWS), np.int64)
        self.used: Amounts = np.zeros((len(BASIC), FIRST_ROWS), np.int64)
        # CPU and memory, with defaults where nothing is requested.
        self.nonzero_requested: Amounts = np.zeros((2, FIRST_ROWS), np.int64)
        self.alive: Mask = np.zeros(FIRST_ROWS, np.bool_)
        self.unschedulable: Mask = np.zeros(FIRST_ROWS, np.bool_)
        self.unreachable: Mask = np.zeros(FIRST_ROWS, np.bool_)
        self.has_btrfs: Mask = np.zeros(FIRST_ROWS, np.bool_)
        self.has_public_address: Mask = np.zeros(FIRST_ROWS, np.bool_)
        self.marks: Marks = np.zeros(FIRST_ROWS, np.uint32)  # a hash of each node's name, to break ties
        self.labels: list[dict[str, str]] = []
        self.taints: list[tuple[Taint, ...]] = []
        self.ports: dict[int, dict[str, frozenset[tuple[str, str, int]]]] = {}
        self.pods: dict[str, tuple[int, PodInfo]] = {}
        self.with_anti_affinity: dict[str, tuple[int, PodInfo]] = {}  # placed pods with required anti-affinity
        self.weighted_terms: dict[WeightedPodTerm, dict[int, int]] = {}  # term -> row -> placed pods with the term
        self.claim_users: dict[str, dict[str, int]] = {}  # claim key -> UID of a placed pod that uses it -> row
        self.images = NodeImages()
        self.volumes = VolumeLookup()
        self.siblings = SiblingLookup()
        self.generation = 0  # incremented when labels, taints or the set of nodes change, to invalidate caches
        self._counts = PodCounts(FIRST_ROWS)
        self._pod_counts: list[int] = []
        self._priorities: Counter[int] = Counter()  # the number of placed pods by priority
        self._free_rows: list[int] = []
        self._codes: dict[str, tuple[Counts, list[str]]] = {}
        self._taint_sets: tuple[Counts, list[tuple[Taint, ...]]] | None = None

    @property
    def size(self) -> int:
        """The number of rows, including unused ones."""
        return len(self.alive)

    @property
    def count(self) -> int:
        """The number of existing nodes."""
        return int(np.count_nonzero(self.alive))

    @property
    def lowest_priority(self) -> int:
        """The lowest priority of any placed pod, or 0 if there is none."""
        return min(self._priorities, default=0)

    # --- nodes ---

    def set_node(self, node: Node) -> None:
        """Add or update a node."""
        row = self._row(node.name)
        labels = {HOSTNAME: node.name, **node.metadata.labels}
        changed = (
            not self.alive[row]
            or self.labels[row] != labels
            or self.taints[row] != node.spec.taints
            or bool(self.unschedulable[row]) != node.spec.unschedulable
        )
        for name, text in node.status.allocatable.items():
            index = self._resource(name)  # a separate step, because a new resource reallocates the arrays
            self.allocatable[index, row] = quantity.amount(name, text)
        for name, index in self.resources.items():
            if name not in node.status.allocatable:
                self.allocatable[index, row] = 0
        self.images.replace(row, node.status.images)
        self.has_btrfs[row] = failover.FEATURE in node.status.declared_features
        self.has_public_address[row] = bool(public_addresses(node.status.addresses))
        if changed:
            self.alive[row] = True
            self.unschedulable[row] = node.spec.unschedulable
            self.unreachable[row] = any(taint.key == UNREACHABLE_TAINT for taint in node.spec.taints)
            self.labels[row] = labels
            self.taints[row] = node.spec.taints
            self._nodes_changed()

    def remove_node(self, name: str) -> None:
        """Forget a node; its row stays while pods are bound to it."""
        row = self.rows.get(name)
        if row is None:
            return
        self.alive[row] = False
        self.allocatable[:, row] = 0
        self.labels[row] = {}
        self.taints[row] = ()
        self.images.replace(row, ())
        self._nodes_changed()
        self._release(row)

    def _nodes_changed(self) -> None:
        self.generation += 1
        self._codes.clear()
        self._taint_sets = None

    def _row(self, name: str) -> int:
        row = self.rows.get(name)
        if row is not None:
            return row
        if self._free_rows:
            row = self._free_rows.pop()
            self.names[row] = name
        else:
            row = len(self.names)
            self.names.append(name)
            self.labels.append({})
            self.taints.append(())
            self._pod_counts.append(0)
            if row >= self.size:
                self._grow()
        self.rows[name] = row
        self.marks[row] = zlib.crc32(name.encode())
        return row

    def _grow(self) -> None:
        added_rows = max(FIRST_ROWS, self.size // 8)  # grow slowly, because empty rows slow down every decision
        self.allocatable = np.pad(self.allocatable, ((0, 0), (0, added_rows)))
        self.used = np.pad(self.used, ((0, 0), (0, added_rows)))
        self.nonzero_requested = np.pad(self.nonzero_requested, ((0, 0), (0, added_rows)))
        self.alive = np.pad(self.alive, (0, added_rows))
        self.unschedulable = np.pad(self.unschedulable, (0, added_rows))
        self.has_btrfs = np.pad(self.has_btrfs, (0, added_rows))
        self.has_public_address = np.pad(self.has_public_address, (0, added_rows))
        self.marks = np.pad(self.marks, (0, added_rows))
        self.unreachable = np.pad(self.unreachable, (0, added_rows))
        self._counts.resize(self.size)
        self._nodes_changed()

    def _release(self, row: int) -> None:
        """Free a row for reuse if it has neither a node nor pods."""
        if not self.alive[row] and self._pod_counts[row] == 0 and self.names[row] in self.rows:
            del self.rows[self.names[row]]
            self.unschedulable[row] = False
            self._free_rows.append(row)

    def _resource(self, name: str) -> int:
        index = self.resources.get(name)
        if index is None:
            index = self.resources[name] = len(self.resources)
            self.allocatable = np.pad(self.allocatable, ((0, 1), (0, 0)))
            self.used = np.pad(self.used, ((0, 1), (0, 0)))
        return index

    # --- namespaces ---

    def set_namespace(self, namespace: Namespace) -> None:
        """Record a namespace's labels."""
        self._counts.label_namespace(namespace.name, namespace.metadata.labels)

    def remove_namespace(self, name: str) -> None:
        self._counts.label_namespace(name, {})

    def selects(self, selection: PodSelection, pod: PodInfo) -> bool:
        """Whether the pod belongs to the selection."""
        return self._counts.selects(selection, pod)

    # --- pods ---

    def place(self, pod: PodInfo, node: str) -> None:
        """Add a pod to a node, replacing any earlier entry with the same UID."""
        entry = self.pods.get(pod.uid)
        if entry is not None:
            if self.names[entry[0]] == node and entry[1].revision == pod.revision:
                return
            self.remove(pod.uid)
        row = self._row(node)
        self.pods[pod.uid] = (row, pod)
        self._pod_counts[row] += 1
        self._priorities[pod.priority] += 1
        self._account(row, pod, 1)
        if pod.ports:
            self.ports.setdefault(row, {})[pod.uid] = pod.ports
        if pod.anti_affinity:
            self.with_anti_affinity[pod.uid] = (row, pod)
        for claim in pod.claims:
            self.claim_users.setdefault(f"{pod.namespace}/{claim.name}", {})[pod.uid] = row
        for term in pod.weighted_terms:
            _add(self.weighted_terms, term, row, 1)

    def remove(self, uid: str) -> bool:
        """Remove a pod, and return whether it was placed."""
        entry = self.pods.pop(uid, None)
        if entry is None:
            return False
        row, pod = entry
        self._pod_counts[row] -= 1
        self._priorities[pod.priority] -= 1
        if not self._priorities[pod.priority]:
            del self._priorities[pod.priority]
        self._account(row, pod, -1)
        self.with_anti_affinity.pop(uid, None)
        for term in pod.weighted_terms:
            _add(self.weighted_terms, term, row, -1)
        for claim in pod.claims:
            users = self.claim_users[f"{pod.namespace}/{claim.name}"]
            users.pop(uid, None)
            if not users:
                del self.claim_users[f"{pod.namespace}/{claim.name}"]
        if pod.ports:
            self.ports[row].pop(uid, None)
            if not self.ports[row]:
                del self.ports[row]
        self._release(row)
        return True

    def set_start_time(self, uid: str, started: str) -> None:
        """Record when a placed pod started. This is much cheaper than placing it again."""
        row, pod = self.pods[uid]
        self.pods[uid] = (row, replace(pod, started=started))

    @contextmanager
    def assuming(self, placements: Sequence[tuple[PodInfo, str]]) -> Iterator[None]:
        """Temporarily add pods, each to its node."""
        try:
            for pod, node in placements:
                self.place(pod, node)
            yield
        finally:
            for pod, _ in placements:
                self.remove(pod.uid)

    def _account(self, row: int, pod: PodInfo, sign: int) -> None:
        for name, amount in pod.requests.items():
            index = self._resource(name)
            self.used[index, row] += sign * amount
        self.nonzero_requested[0, row] += sign * pod.nonzero_cpu
        self.nonzero_requested[1, row] += sign * pod.nonzero_memory
        self._counts.add(pod, row, sign)

    # --- columns ---

    def codes(self, key: str) -> tuple[Counts, list[str]]:
        """Return each node's code for a label (-1 without the label), and the values that the codes index."""
        cached = self._codes.get(key)
        if cached is None:
            values: dict[str, int] = {}
            column = np.full(self.size, -1, np.int32)
            for row, labels in enumerate(self.labels):
                value = labels.get(key)
                if value is not None:
                    column[row] = values.setdefault(value, len(values))
            cached = self._codes[key] = (column, list(values))
        return cached

    def having(self, key: str, values: Iterable[str]) -> Mask:
        """Nodes whose label has one of the values."""
        column, all_values = self.codes(key)
        matching = [code for code, value in enumerate(all_values) if value in frozenset(values)]
        if len(matching) == 1:
            return np.equal(column, matching[0])
        return np.isin(column, matching)

    def taint_sets(self) -> tuple[Counts, list[tuple[Taint, ...]]]:
        """Return each node's index into the distinct taint sets, and those sets. There are usually few."""
        if self._taint_sets is None:
            sets: dict[tuple[tuple[str, str, str], ...], int] = {}
            members: list[tuple[Taint, ...]] = []
            column = np.zeros(self.size, np.int32)
            for row, taints in enumerate(self.taints):
                key = tuple((taint.key, taint.value, taint.effect) for taint in taints)
                if key not in sets:
                    sets[key] = len(members)
                    members.append(taints)
                column[row] = sets[key]
            self._taint_sets = (column, members)
        return self._taint_sets

    def active(self, selection: PodSelection) -> Counts:
        """Return the number of selected pods on each node for spreading, which ignores terminating pods."""
        return self._counts.of((selection,)).active

    def present(self, *selections: PodSelection) -> Counts:
        """Return the number of pods on each node that match all selections, for affinity and anti-affinity.

        A terminating pod counts, because it still runs. On an unreachable node it does not count, because it stays until
        the node returns, and would block replacements for as long.
        """
        counter = self._counts.of(selections)
        return counter.active + counter.terminating * ~self.unreachable

    def free(self, resource: str) -> Amounts:
        """Return the unrequested amount of a resource on each node."""
        index = self._resource(resource)  # a separate step, because a new resource reallocates the arrays
        remaining: Amounts = self.allocatable[index] - self.used[index]
        return remaining

    def named(self, mask: Mask) -> Sequence[str]:
        """Names of the nodes in a mask."""
        return [self.names[row] for row in np.flatnonzero(mask)]


def _add(counts: dict[Any, dict[int, int]], key: object, row: int, step: int) -> None:
    """Add `step` to `counts[key][row]`, and remove entries that reach zero."""
    rows = counts.setdefault(key, {})
    rows[row] = rows.get(row, 0) + step
    if not rows[row]:
        del rows[row]
        if not rows:
            del counts[key]
