"""Reads the options of a build. They are passed around in buildah's spelling, which the public `Buildah` class takes."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from steersman_common.images.platforms import Platform


@dataclass(frozen=True, slots=True)
class Request:
    """A build's context and options."""

    context: str
    options: Sequence[str]

    def values(self, option: str) -> list[str]:
        return [value for name, value in pairwise(self.options) if name == option]

    def for_platform(self, platform: Platform) -> Request:
        return Request(self.context, [*self.options, "--platform", str(platform)])

    def with_file(self, file: Path) -> list[str]:
        """The options, with another Dockerfile."""
        return self.with_value("--file", str(file))

    def with_value(self, option: str, value: str) -> list[str]:
        """The options, with another value for one of them."""
        previous = ["", *self.options]
        others = [word for before, word in zip(previous, self.options, strict=False) if option not in (before, word)]
        return [*others, option, value]

    @property
    def dockerfile(self) -> Path | None:
        """The Dockerfile, if it is a file on this machine."""
        explicit_paths = [Path(root, name) for name in self.values("--file") for root in (".", self.context)]
        candidates = explicit_paths or [Path(self.context, "Containerfile"), Path(self.context, "Dockerfile")]
        return next((file for file in candidates if file.is_file()), None)

    @property
    def ignore_file(self) -> Path | None:
        dockerfile_ignore = [Path(f"{self.dockerfile}.dockerignore")] if self.dockerfile else []
        candidates = [*dockerfile_ignore, Path(self.context, ".containerignore"), Path(self.context, ".dockerignore")]
        return next((file for file in candidates if file.is_file()), None)

    @property
    def arguments(self) -> dict[str, str]:
        """The build arguments. A name without a value takes it from the environment, if it is set there."""
        parts = [value.partition("=") for value in self.values("--build-arg")]
        return {
            name: value if equals else os.environ[name] for name, equals, value in parts if equals or name in os.environ
        }

    @property
    def platform(self) -> Platform:
        return next((Platform.parse(text) for text in self.values("--platform")), Platform.local())
