"""The Dockerfile features that older builders lack, and the versions that have them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from steersman_cli.images.dockerfile.parser import Instruction, mount_fields

Version = tuple[int, ...]
NEVER: Version = (999,)
ALWAYS: Version = (0,)
PATTERN = re.compile(r"'[^']*'|\\.|(\$\{\w+[#%/][^}]*\})")  # the group is empty for quoted and escaped text
_EXPANDING = ("ADD", "ARG", "COPY", "ENV", "EXPOSE", "LABEL", "USER", "VOLUME", "WORKDIR")
_GIT_URL = re.compile(r"(git@|git://|ssh://).*|https?://.*\.git(#.*)?")


class Support(NamedTuple):
    """A feature's name in messages, and the first versions of buildah and Docker Engine in which it works correctly."""

    label: str
    buildah: Version
    docker: Version


class Feature(Enum):
    HEREDOC = Support("a here-document", NEVER, ALWAYS)  # with chroot isolation, buildah cannot run a script with #!
    LINK = Support("--link", (1, 41), ALWAYS)
    PARENTS = Support("--parents", (1, 40), (29,))
    EXCLUDE = Support("--exclude", (1, 38), (29,))
    CHECKSUM = Support("ADD --checksum", (1, 33), (25,))
    GIT = Support("ADD from a Git repository", (1, 38), (25,))
    UNPACK = Support("ADD --unpack", NEVER, (29,))
    SYMBOLIC_MODE = Support("a symbolic --chmod", NEVER, (28,))
    NETWORK = Support("RUN --network", NEVER, ALWAYS)  # buildah's chroot isolation shares the machine's network
    RELATIVE_MOUNT = Support("a relative mount target", (1, 38), ALWAYS)
    BIND_MOUNT = Support("a bind mount", (1, 42), ALWAYS)  # in older versions, the cache ignores the mounted files
    MOUNT_FROM = Support("a bind mount of a stage or an image", NEVER, ALWAYS)  # its cache ignores a stage's files
    WRITABLE_MOUNT = Support("a writable bind mount", (1, 39), ALWAYS)  # older versions write to the user's directory
    REQUIRED_SECRET = Support("`required` without a value", (1, 43), ALWAYS)
    PATTERN = Support("a pattern in a variable, as in ${NAME#prefix}", (1, 37), (26,))
    SECRET_VARIABLE = Support("a secret as an environment variable", (1, 44), (28,))
    START_INTERVAL = Support("HEALTHCHECK --start-interval", (1, 37), (25,))
    PLATFORM_ARGUMENTS = Support("a platform argument in FROM", (1, 43), ALWAYS)


class Tool(NamedTuple):
    """A builder. `engine` is buildah or docker: Podman has buildah built in, and `version` is that buildah's."""

    program: str
    engine: str
    version: Version

    def has(self, feature: Feature) -> bool:
        return self.version >= self._first_version(feature)

    def remedy(self, feature: Feature) -> str:
        """The builders that have a feature."""
        docker = "Docker" + (f" {_dotted(feature.value.docker)} or newer" if feature.value.docker != ALWAYS else "")
        return (
            docker
            if feature.value.buildah == NEVER
            else f"buildah {_dotted(feature.value.buildah)} or newer, or {docker}"
        )

    def _first_version(self, feature: Feature) -> Version:
        return feature.value.docker if self.engine == "docker" else feature.value.buildah

    def __str__(self) -> str:
        owner = "" if self.program == self.engine else f"{self.program}'s "
        return f"{owner}{self.engine} {_dotted(self.version)}"


def _dotted(version: Version) -> str:
    return ".".join(map(str, version))


def version_in(text: str) -> Version | None:
    match = re.search(r"(\d+)\.(\d+)", text)
    return (int(match[1]), int(match[2])) if match else None


def is_writable(mount: dict[str, str]) -> bool:
    return "true" in (mount.get("rw"), mount.get("readwrite"))


def used_by(instruction: Instruction) -> Iterator[Feature]:
    """The features that an instruction uses."""
    flags = {
        "--link": Feature.LINK,
        "--parents": Feature.PARENTS,
        "--exclude": Feature.EXCLUDE,
        "--checksum": Feature.CHECKSUM,
        "--unpack": Feature.UNPACK,
        "--network": Feature.NETWORK,
        "--start-interval": Feature.START_INTERVAL,
    }
    yield from (feature for flag, feature in flags.items() if instruction.flag_values(flag))
    if instruction.keyword in _EXPANDING and any(PATTERN.findall(instruction.text)):
        yield Feature.PATTERN
    if instruction.heredocs:
        yield Feature.HEREDOC
    if instruction.keyword == "FROM" and "$" in str(instruction):
        yield Feature.PLATFORM_ARGUMENTS
    if instruction.keyword == "ADD" and any(map(_GIT_URL.fullmatch, instruction.words[:-1])):
        yield Feature.GIT
    if any(re.search(r"[+=-]", mode) and "$" not in mode for mode in instruction.flag_values("--chmod")):
        yield Feature.SYMBOLIC_MODE
    for mount in map(mount_fields, instruction.flag_values("--mount")):
        if not mount.get("target", "/").startswith("/"):
            yield Feature.RELATIVE_MOUNT
        if mount.get("type", "bind") == "bind":
            yield Feature.MOUNT_FROM if "from" in mount else Feature.BIND_MOUNT
            if is_writable(mount):
                yield Feature.WRITABLE_MOUNT
        if "required" in mount:
            yield Feature.REQUIRED_SECRET
        if mount.get("type") == "secret" and "env" in mount:
            yield Feature.SECRET_VARIABLE
