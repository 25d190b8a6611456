"""Builds an image for the right platforms, and stores it in the cluster.

The platforms of --platform are required. The nodes' platforms, and those in a Compose file, are only preferred: each is
built if this machine can, and otherwise the user gets a warning with the reason. An emulator is used only for a stated
platform. If no preferred platform is possible, the builder uses its own.

In a Compose file, `platform` replaces the nodes' platforms, and `build.platforms` adds others. A Dockerfile needs no
emulator if it cross-compiles for `$TARGETARCH`, in a stage that starts with `FROM --platform=$BUILDPLATFORM`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from steersman.clock import SystemEntropy
from steersman_cli.images import reach, targets
from steersman_cli.images.building import foreign
from steersman_cli.images.building.builders import Builder
from steersman_cli.images.dockerfile.request import Request
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images import manifests
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import Reference, parse


@dataclass(frozen=True, slots=True)
class Publisher:
    """Builds images for one cluster."""

    builder: Builder
    registry: ClusterRegistry
    say: Callable[[str], None]

    def publish(
        self,
        request: Request,
        names: Sequence[Reference],
        stated: Sequence[Platform],
        *,
        required: bool,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Build an image, and store it under all names. Raises BuildError, ApiError."""
        wanted = targets.choose(stated, self.registry, self.say)
        obstacles: dict[Platform, str] = {}
        if stated and required:
            platforms = wanted
        else:
            platforms, obstacles = self._possible(request, wanted, is_stated=bool(stated))

        if len(platforms) > 1:
            self._publish_index(request, names, platforms, variables)
            built = list(platforms)
        else:
            # Another build on this machine, such as that for staging, may take the names before they are pushed.
            own = parse(f"{names[0].repository}:build-{SystemEntropy().token(12)}")
            options = request.for_platform(platforms[0]).options if platforms else request.options
            self.builder.build(request.context, [own, *names], options, variables)
            try:
                for name in names:
                    self.builder.push_to_cluster(own, name)
                built = list(platforms) or [self.builder.platform_of(own)]
            finally:
                self.builder.remove(own)

        for hidden in reach.warnings(self.registry, names):
            self.say(hidden)
        warning = f"Warning: {names[0].familiar} was built only for {targets.listed(built)}"
        missing = targets.lacking(wanted, built)
        for platform in missing:
            reason = obstacles.get(platform) or "the Dockerfile or the builder has chosen the platform"
            self.say(f"{warning}, and {platform} nodes cannot run it, because {reason}")
        nodes = targets.of_nodes(self.registry) if stated and not missing else None
        if nodes and targets.lacking(nodes, built) == nodes:
            self.say(f"{warning}, but the cluster's nodes are {targets.listed(nodes)}")

    def _possible(
        self, request: Request, wanted: Sequence[Platform], *, is_stated: bool
    ) -> tuple[list[Platform], dict[Platform, str]]:
        """Return the platforms to build for, and the obstacles of the others. No platform means the builder's own."""
        if wanted == [Platform.local()] and not is_stated:
            return [], {}
        emulate = is_stated and foreign.has_emulator()
        obstacles = {
            platform: self.builder.obstacle(request.for_platform(platform), emulate=emulate) for platform in wanted
        }
        if obstacles.get(Platform.local()):  # an obstacle may be wrong, and must not cost pods the image that they run
            return [], obstacles
        return [platform for platform in wanted if not obstacles[platform]], obstacles

    def _publish_index(
        self,
        request: Request,
        names: Sequence[Reference],
        platforms: Sequence[Platform],
        variables: Mapping[str, str] | None,
    ) -> None:
        suffix = SystemEntropy().token(12)
        # Build under temporary tags, so that the real tags change only when every platform has been built and stored.
        parts = {
            platform: [parse(f"{name.repository}:build-{suffix}-{number}") for name in names]
            for number, platform in enumerate(platforms)
        }
        with ExitStack() as cleanup:
            for platform, temporary in parts.items():
                self.builder.build(request.context, temporary, request.for_platform(platform).options, variables)
                for part in dict.fromkeys(temporary):
                    cleanup.callback(self.builder.remove, part)
                    self.builder.push_to_cluster(part, part)
                    cleanup.callback(self.registry.remove, part)
            for position, name in enumerate(names):
                entries = [self._index_entry(temporary[position], platform) for platform, temporary in parts.items()]
                media_type = manifests.INDEX_TYPES[manifests.IMAGE_TYPES.index(entries[0]["mediaType"])]
                index = {"schemaVersion": 2, "mediaType": media_type, "manifests": entries}
                self.registry.put_manifest(name, media_type, json.dumps(index).encode())

    def _index_entry(self, name: Reference, platform: Platform) -> dict[str, Any]:
        manifest = manifests.Manifest(*self.registry.manifest(name))
        return {
            "mediaType": manifest.media_type,
            "digest": manifest.digest,
            "size": len(manifest.data),
            "platform": {key: value for key, value in platform._asdict().items() if value},
        }
