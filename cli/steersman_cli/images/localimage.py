"""What a builder knows about an image on this machine."""

from __future__ import annotations

from typing import Any, NamedTuple

from steersman_common.images.platforms import Platform


class LocalImage(NamedTuple):
    """An image in a builder's store. `layers` has the digests of the uncompressed layers, the lowest first."""

    platform: Platform
    layers: list[str]
    config: dict[str, Any]

    @classmethod
    def of(cls, inspected: dict[str, Any]) -> LocalImage:
        """Read the output of `inspect`. Buildah prints the image's configuration, and Podman has Docker's format."""
        if image := inspected.get("OCIv1"):
            return cls(Platform.of(image), image["rootfs"].get("diff_ids") or [], image.get("config") or {})
        platform = Platform.of({name.lower(): value for name, value in inspected.items()})
        return cls(platform, (inspected.get("RootFS") or {}).get("Layers") or [], inspected.get("Config") or {})

    def suits(self, platform: Platform) -> bool:
        """Whether a platform has this image's CPU. Variants are ignored, because builders often write wrong ones."""
        return self.platform.architecture in {runnable.architecture for runnable in platform.runs()}
