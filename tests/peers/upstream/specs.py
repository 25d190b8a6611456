"""The named sets of Kubernetes' end-to-end tests, and the order in which their specs may start.

Ginkgo calls a test a spec. Its name contains tags such as `[sig-node]` and `[Serial]`, and the sets are defined by those.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

SETS: Final = {
    "conformance": "the conformance tests",
    "general": "all other specs that run in a lab, except storage and dynamic resource allocation",
    "csi": "the specs with the CSI host-path and mock drivers",
    "storage": "a seeded sample of the other storage specs",
}
STORAGE_SAMPLE: Final = 300

# A `[Feature:…]` tag marks a spec that needs a special cluster. A lab is such a cluster for these features.
FEATURES: Final = frozenset(
    {
        "BootstrapTokens",
        "ContainerRestartRules",
        "EnvFiles",
        "Example",
        "HPA",
        "HostAccess",
        "InPlacePodVerticalScaling",
        "Ingress",
        "LoadBalancer",
        "NetworkPolicy",
        "NodeAuthorizer",
        "PodLevelResources",
        "PodPriority",
        "SchedulerAsyncPreemption",
        "SupplementalGroupsPolicy",
        "UserNamespacesSupport",
        "VolumeAttributesClass",
        "VolumeSnapshotDataSource",
    }
)
# Specs that never run, not even by name. Each pattern has its reason.
EXCLUDED: Final = {
    r"\[Disruptive\]": "it restarts or breaks nodes, mostly over SSH",
    r"\[Flaky\]": "Kubernetes does not rely on it",
    r"\[Alpha\]|\[Feature:OffByDefault\]": "its feature is off by default in Kubernetes",
    r"\[sig-windows\]|\(ntfs\)": "it needs Windows",
    r"\[sig-cloud-provider": "it needs a cloud",
    r"\[DRA\]": "it needs dynamic resource allocation",
    r"\[Driver: (?!csi-hostpath\]|emptydir\]|hostPath\]|hostPathSymlink\]|local\])": "it needs a cloud, NFS or iSCSI",
    r"\bNFS": "it needs an NFS server",
    r"any volume data source": "it needs the images of a volume populator",
}
CSI: Final = re.compile(r"\[sig-storage\] CSI ")
# How many specs of a kind may run at once. More of them miss their deadlines.
LIMITS: Final = {
    re.compile("Webhook"): 4,
    CSI: 4,
    re.compile(r"\[Feature:HPA\]"): 2,
    # These request at least two cores, and the two nodes may have only four.
    re.compile(r"\[Feature:HPA\].*( 5 pods|percentage should scale up|pod limit rate)"): 1,
    re.compile("Invariant"): 1,  # it fails after the suite has ended, so it must share its process with no other
}
# These autoscaler specs request or use most of two cores, so they run alone.
SERIAL: Final = re.compile(r"\[Serial\]|\(configurable tolerance\)|percentage should scale down")
MAX_BATCH: Final = 12  # specs in one process


class SelectionError(Exception):
    """The command line selects no spec, or one that cannot run."""


class Spec(NamedTuple):
    name: str
    is_serial: bool = False
    runs: int = 1  # how many of Ginkgo's specs have this name

    @property
    def is_conformance(self) -> bool:
        return "[Conformance]" in self.name

    @property
    def id(self) -> str:
        """A name for the spec's files."""
        return hashlib.sha256(self.name.encode()).hexdigest()[:12]

    def log(self, directory: Path) -> Path:
        return directory / f"{self.id}.log"


def exclusion(spec: Spec) -> str:
    """Return why a spec must not run in a lab, or "" if it may."""
    if spec.is_conformance:
        return ""
    return next((reason for pattern, reason in EXCLUDED.items() if re.search(pattern, spec.name)), "")


def set_of(spec: Spec) -> str:
    """Return the name of the only set that can contain a spec, or "" if there is none."""
    if spec.is_conformance:
        return "conformance"
    if exclusion(spec) or not FEATURES.issuperset(re.findall(r"\[Feature:([^]]+)\]", spec.name)):
        return ""
    if CSI.search(spec.name):
        return "csi"
    return "storage" if "[sig-storage]" in spec.name else "general"


def select(specs: Sequence[Spec], sets: Sequence[str], seed: int, match: str = "") -> list[Spec]:
    """Return the specs of some sets whose names contain `match`. A set is one of `SETS`, or a file of names."""
    selected: list[Spec] = []
    for name in sets:
        if name not in SETS:
            selected += _named(specs, Path(name))
            continue
        members = [spec for spec in specs if set_of(spec) == name]
        selected += shuffled(members, seed)[:STORAGE_SAMPLE] if name == "storage" else members
    selected = [spec for spec in dict.fromkeys(selected) if match in spec.name]
    if not selected:
        raise SelectionError(f"no spec is in {', '.join(sets)}" + (f" and contains {match!r}" if match else ""))
    return selected


def _named(specs: Sequence[Spec], file: Path) -> list[Spec]:
    if not file.is_file():
        raise SelectionError(f"{file} is neither a set ({', '.join(SETS)}) nor a file with one spec's name a line")
    by_name = {spec.name: spec for spec in specs}
    names = [line.strip() for line in file.read_text().splitlines() if line.strip()]
    for name in names:
        if name not in by_name:
            raise SelectionError(f"{file}: e2e.test has no spec {name!r}. --list prints the names")
        if reason := exclusion(by_name[name]):
            raise SelectionError(f"{file}: {name!r} cannot run in a lab, because {reason}")
    return [by_name[name] for name in names]


def shuffled(specs: Sequence[Spec], seed: int) -> list[Spec]:
    """Return the specs in a random order that depends only on their names and the seed."""
    return sorted(specs, key=lambda spec: hashlib.sha256(f"{seed} {spec.name}".encode()).digest())


def in_order(specs: Sequence[Spec], seed: int) -> list[Spec]:
    """Return the slow specs first, so that the others fill the time beside them, and the serial specs last."""
    return sorted(shuffled(specs, seed), key=lambda spec: (spec.is_serial, "[Slow]" not in spec.name))


def _kind(spec: Spec) -> tuple[bool, ...]:
    return (spec.is_serial, "[Slow]" in spec.name, *(bool(pattern.search(spec.name)) for pattern in LIMITS))


def next_batch(waiting: Sequence[Spec], running: Sequence[Spec], jobs: int) -> list[Spec]:
    """Return specs of one kind that a process may now run one after the other. `running` has one spec of each batch.

    The start of a process costs more CPU time than most specs. Batches shrink towards the end, so that no job is idle.
    """
    first = next_spec(waiting, running, jobs)
    if first is None:
        return []
    alike = [spec for spec in waiting if _kind(spec) == _kind(first)]
    return alike[: min(MAX_BATCH, 1 + len(alike) // (2 * jobs))]


def next_spec(waiting: Sequence[Spec], running: Sequence[Spec], jobs: int) -> Spec | None:
    """Return the first spec that may start now. A serial spec has the cluster to itself."""
    if not running:
        return waiting[0] if waiting else None
    if len(running) >= jobs or any(spec.is_serial for spec in running):
        return None
    full = [kind for kind, limit in LIMITS.items() if sum(bool(kind.search(spec.name)) for spec in running) >= limit]
    for spec in waiting:
        if not spec.is_serial and not any(kind.search(spec.name) for kind in full):
            return spec
    return None
