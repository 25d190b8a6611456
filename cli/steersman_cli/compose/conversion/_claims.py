"""Decides which claim holds each volume of a project. Conversion, `up` and `down` all ask this module.

As with Docker, a volume's identity is its `name`, which defaults to PROJECT_KEY. The annotation `VOLUME` records it on
the claim. The claim itself is named after the key if that name is free. Versions up to 0.4.0 always used the key and
recorded nothing, so their claims are recognized by the project's label, or because the project's services mount them.

`up` mounts an existing claim of a volume's name with a warning, and never shrinks a claim. It fails without changes if
another project in the namespace has a different service, config or secret of the same name. `down --volumes` keeps a
claim that no enabled service mounts. `down` deletes a namespace that `up` created, once it is empty. Two running
projects that already shared a claim before an upgrade continue to share it, with a warning.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _binds
from steersman_common.annotations import RESTORED_CLAIM
from steersman_common.pods.compose import COMPOSE_PROJECT, COMPOSE_SERVICE, PLACEMENT_PREFIX
from steersman_common.wellknown import MANAGED_BY_LABEL

PROJECT: Final = COMPOSE_PROJECT  # label of every object of a project
SERVICE: Final = COMPOSE_SERVICE  # label of a service's pods
MANAGED_BY: Final = MANAGED_BY_LABEL
# Annotation of a claim: the volume's name. A claim that projects of an earlier version shared has several.
VOLUME: Final = "compose.steersman.io/volume"
_UNRECORDED: Final = "?"  # in VOLUME: the volume of the labelled project, until that project records its name


class Claims:
    """A namespace's claims, as one project sees them.

    Attributes:
        mounted: the claims that its existing services mount.
        relocated: the claims that had a directory in place, and now have an ordinary volume.
    """

    def __init__(self, project: str, existing: Iterable[Document] = (), mounted: Collection[str] = ()) -> None:
        self.project = project
        self.existing = {claim["metadata"]["name"]: claim for claim in existing}
        self.mounted = mounted
        self.relocated: set[str] = set()
        self._chosen: dict[str, str] = {}  # by volume name
        self._taken: set[str] = set()  # the chosen claims

    def volume_name(self, key: str, declared: Document | None = None) -> str:
        return (declared or {}).get("name") or f"{self.project}_{key}"

    def of_volume(self, key: str, declared: Document | None) -> str:
        """The claim of an entry of the file's `volumes`."""
        volume = self.volume_name(key, declared)
        if not (declared or {}).get("external"):
            return self.choose(volume, object_name(key))
        own = self._recorded(self.volume_name(key)) if volume == key else ""  # it was marked external later
        literal = dotted_name(volume)
        return own or (literal if literal in self.existing else self._recorded(volume) or literal)

    def choose(self, volume: str, preferred: str) -> str:
        """The existing claim of a volume, or else a free name for it."""
        if volume not in self._chosen:
            names = [preferred, dotted_name(volume), f"{preferred[:50]}-{_binds.digest(volume)}"]
            names = [name for name in names if name not in self._taken]
            usable = [name for name in reversed(names) if name in self.existing and self._may_use(name)]
            usable.sort(key=lambda name: (name not in self.mounted, project_of(self.existing[name]) != self.project))
            free = [name for name in names if name not in self.existing]
            self._chosen[volume] = self._recorded(volume) or [*usable, *free, self._numbered(preferred)][0]
            self._taken.add(self._chosen[volume])
        return self._chosen[volume]

    def _numbered(self, preferred: str) -> str:
        """Return a free name for a volume whose usual names are all taken."""
        names = (f"{preferred[:57].rstrip('-')}-{number}" for number in itertools.count(2))
        return next(name for name in names if name not in self.existing and name not in self._taken)

    def _recorded(self, volume: str) -> str:
        names = [name for name, claim in self.existing.items() if volume in volumes_of(claim)]
        return min(names, key=lambda name: name not in self.mounted, default="")

    def _may_use(self, name: str) -> bool:
        """Whether a claim that has a fitting name, but no record of the volume, is that volume."""
        claim = self.existing[name]
        if project_of(claim) == self.project:
            return not volumes_of(claim) or _UNRECORDED in volumes_of(claim)
        has_owner = project_of(claim) or volumes_of(claim) or MANAGED_BY in claim["metadata"].get("labels", {})
        return name in self.mounted or not has_owner

    def is_handmade(self, name: str) -> bool:
        """Whether the user created a claim. The project mounts such a claim, but never changes or deletes it."""
        claim = self.existing.get(name)
        if claim is None or project_of(claim):
            return False
        return claim["metadata"].get("annotations", {}).keys().isdisjoint((VOLUME, RESTORED_CLAIM))

    def complete(self, claim: Document, volume: str) -> None:
        """Fill in a claim's metadata. An existing claim keeps its project and its other volumes."""
        metadata, volumes = claim["metadata"], {volume}
        if old := self.existing.get(metadata["name"]):
            metadata["labels"][PROJECT] = project_of(old) or self.project
            volumes |= volumes_of(old)
            if not volumes_of(old) and project_of(old) not in ("", self.project):
                volumes.add(_UNRECORDED)
            elif project_of(old) == self.project:
                volumes.discard(_UNRECORDED)
        metadata["annotations"] = {VOLUME: ",".join(sorted(volumes))}

    def warning(self, volume: str, preferred: str) -> str:
        """What may surprise the user about a volume's claim, or "". Choose the claims of all named volumes first."""
        name = self.choose(volume, preferred)
        if self.is_handmade(name):
            return f"uses the existing claim {name}, which Compose did not create. Add `external: true` to confirm that"
        if claim := self.existing.get(name):
            if not project_of(claim) and not volumes_of(claim):
                return f"takes over the claim {name}, which was restored from the trash"
            is_foreign = project_of(claim) not in ("", self.project) and volume not in volumes_of(claim)
            is_shared = is_foreign or volumes_of(claim) - {volume}
            return f"shares the claim {name} with another project. Rename it to get an empty one" if is_shared else ""
        unused = [
            other
            for other, claim in self.existing.items()
            if other not in self._taken
            and (other == preferred or (project_of(claim) == self.project and not is_implicit(claim)))
        ]
        if not unused:
            return ""
        if unused == [preferred] and (owner := project_of(self.existing[preferred])) not in ("", self.project):
            return (
                f"starts empty, in the new claim {name}, because the claim {preferred} belongs to the project {owner}. "
                f"If both projects should write to the same files, set `external: true` and `name: {preferred}`"
            )
        return (
            f"starts empty, in the new claim {name}. If its data is in the claim {' or '.join(unused)}, mount a volume "
            f"with `external: true` and `name: {unused[0]}`"
        )


def project_of(document: Document) -> str:
    return document["metadata"].get("labels", {}).get(PROJECT, "")


def volumes_of(claim: Document) -> set[str]:
    return set(filter(None, claim["metadata"].get("annotations", {}).get(VOLUME, "").split(",")))


def is_implicit(claim: Document) -> bool:
    """Whether a claim holds an anonymous volume or a bind mount."""
    return not claim["metadata"].get("annotations", {}).keys().isdisjoint((_binds.ANONYMOUS, _binds.BIND_SOURCE))


def placement_claims(spec: Document) -> set[str]:
    """Return the claims that a pod's spec names only to place them. Its containers cannot reach their data."""
    attached: set[str] = set()
    for key in ("initContainers", "containers", "ephemeralContainers"):
        for container in spec.get(key) or ():
            uses = (*container.get("volumeMounts", ()), *container.get("volumeDevices", ()))
            attached.update(use["name"] for use in uses)
    placed, used = set(), set()
    for volume in spec.get("volumes", ()):
        if "persistentVolumeClaim" not in volume:
            continue
        if volume["name"].startswith(PLACEMENT_PREFIX) and volume["name"] not in attached:
            placed.add(volume["persistentVolumeClaim"]["claimName"])
        else:
            used.add(volume["persistentVolumeClaim"]["claimName"])
    return placed - used


def dotted_name(text: str) -> str:
    """Like `object_name`, for the kinds whose names may have dots."""
    return ".".join(map(object_name, text.split(".")))


def object_name(text: str) -> str:
    """A Compose name as a Kubernetes name: my_data becomes my-data."""
    name = "".join(letter if letter.isascii() and letter.isalnum() else "-" for letter in text.lower()).strip("-")
    return name[:63].rstrip("-") or "x"
