"""Reads the platforms that a service states."""

from __future__ import annotations

from collections.abc import Iterable

from steersman.document import Document
from steersman_common.images.platforms import Platform


def to_run(service: Document) -> list[Platform]:
    """Return the service's `platform`, if it has one."""
    return _parsed([service.get("platform")])


def to_build(service: Document) -> list[Platform]:
    """Return the service's `build.platforms`."""
    return _parsed(service["build"].get("platforms") or ())


def _parsed(texts: Iterable[str | None]) -> list[Platform]:
    """As in Docker, the system or the architecture may be left out."""
    platforms = []
    for text in texts:
        if text and text != "linux":
            architecture, _, variant = text.removeprefix("linux/").partition("/")
            platforms.append(Platform.of({"architecture": architecture, "variant": variant}))
    return platforms
