"""Selects the manifest of an image index that suits a machine, as containerd does (github.com/containerd/platforms).

The machine's own CPU variant is preferred, then older variants, then the matching 32-bit architecture. An amd64 machine
always counts as the baseline variant, whatever its CPU supports, so that all amd64 nodes run the same image.

`steer image pull` and `load` store an index unchanged, even if they copy only some of its platforms, so that pods can
name the image by its digest. `steer image push` then writes an index of those platforms, which has a new digest.
"""

from __future__ import annotations

import platform as host
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.manifests import INDEX_TYPES, MAX_INDEX_DEPTH, Manifest

# Other names of architectures, as `uname -m` and some builders write them.
_ALIASES: Final = {
    "x86_64": ("amd64", ""),
    "x86-64": ("amd64", ""),
    "aarch64": ("arm64", ""),
    "i386": ("386", ""),
    "i686": ("386", ""),
    "armhf": ("arm", "v7"),
    "armel": ("arm", "v6"),
    "armv8l": ("arm", "v8"),
    "armv7l": ("arm", "v7"),
    "armv6l": ("arm", "v6"),
    "loongarch64": ("loong64", ""),
}
_BASELINES: Final = {"amd64": ("v1",), "arm64": ("v8", "v8.0")}  # equivalent to an empty variant
_ARM: Final = ("v8", "v7", "v6", "v5")


class Platform(NamedTuple):
    """An operating system and a CPU, under their normalised names."""

    os: str
    architecture: str
    variant: str = ""

    @classmethod
    def of(cls, fields: Mapping[str, Any]) -> Platform:
        """The platform in an index's entry or an image's configuration."""
        name = str(fields.get("architecture") or "").lower()
        architecture, variant = _ALIASES.get(name, (name, ""))
        variant = variant or str(fields.get("variant") or "").lower()
        variant = f"v{variant}" if variant[:1].isdigit() else variant
        if variant in _BASELINES.get(architecture, ()):
            variant = ""
        return cls(str(fields.get("os") or "linux").lower(), architecture, variant or "v7" * (architecture == "arm"))

    @classmethod
    def parse(cls, text: str) -> Platform:
        """Read `linux/arm64` or `linux/arm/v7`. Raises ValueError."""
        parts = text.split("/")
        if len(parts) not in (2, 3) or not all(parts):
            raise ValueError(f"{text!r} is not OS/ARCHITECTURE[/VARIANT], such as linux/arm64")
        return cls.of(dict(zip(("os", "architecture", "variant"), parts, strict=False)))

    @classmethod
    def local(cls, machine: str = "") -> Platform:
        """Linux on this machine's CPU, or on the CPU that `uname -m` calls `machine`."""
        return cls.of({"architecture": machine or host.machine()})

    def runs(self) -> list[Platform]:
        """Return the platforms whose images can run on this platform, in order of preference."""
        others: list[tuple[str, str]] = []
        if self.architecture == "amd64":
            level = int(self.variant[1:]) if self.variant[1:].isdigit() else 1
            others = [*(("amd64", f"v{older}") for older in range(level - 1, 1, -1)), ("amd64", ""), ("386", "")]
        elif self.architecture == "arm64":
            others = [("arm64", ""), *(("arm", variant) for variant in _ARM)]
        elif self.architecture == "arm":
            others = [("arm", variant) for variant in _ARM if variant < self.variant]
        return list(dict.fromkeys([self, *(Platform(self.os, *other) for other in others)]))

    def __str__(self) -> str:
        return "/".join(filter(None, self))


def candidates(index: Mapping[str, Any], platform: Platform) -> list[dict[str, Any]]:
    """The entries of an index that may run on a platform, the best first. Entries that name no platform come last."""
    ranks = {runnable: rank for rank, runnable in enumerate(platform.runs())}
    ranked = []
    for entry in index.get("manifests") or ():
        stated = entry.get("platform") or {}
        if not stated.get("architecture"):
            if not entry.get("artifactType"):  # skip artifacts, such as signatures and SBOMs
                ranked.append((len(ranks), entry))
        elif (rank := ranks.get(Platform.of(stated))) is not None:
            ranked.append((rank, entry))
    return [entry for _, entry in sorted(ranked, key=lambda pair: pair[0])]


def select(top: Manifest, platform: Platform, fetch: Callable[[str], Manifest | None]) -> list[Manifest]:
    """The manifests that lead from `top` to the image for a platform, which is the last of them.

    `fetch` returns a manifest by its digest, or None if only other platforms of the index were stored.

    Raises:
        RegistryError: no image fits; the message names the platforms that the index has.
    """
    offered: list[str] = []
    missing: list[str] = []

    def descend(path: list[Manifest]) -> list[Manifest] | None:
        if not path[-1].is_index:
            return path
        if len(path) > MAX_INDEX_DEPTH:
            raise RegistryError(f"the image's indexes are nested more than {MAX_INDEX_DEPTH} deep")
        index = path[-1].document
        offered.extend(filter(None, map(_platform_name, index.get("manifests") or ())))
        for entry in candidates(index, platform):
            child = fetch(entry["digest"])
            if child is None:
                missing.append(_platform_name(entry) or entry["digest"])
            elif (chain := descend([*path, child])) is not None:
                return chain
        return None

    path = descend([top])
    if path is not None:
        return path
    problem = f"it has {', '.join(dict.fromkeys(offered)) or 'no platform'}"
    if missing:
        problem = f"it lists {', '.join(missing)}, but the registry has only its other platforms"
    raise RegistryError(f"{Cause.PLATFORM.value} {platform} in manifest: {problem}", Cause.PLATFORM)


def _platform_name(entry: Mapping[str, Any]) -> str:
    stated = entry.get("platform") or {}
    if stated.get("os") == "unknown" or (not stated and entry.get("mediaType") in INDEX_TYPES):  # an attestation
        return ""
    return "/".join(filter(None, (stated.get("os"), stated.get("architecture"), stated.get("variant"))))
