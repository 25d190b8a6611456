"""Decides where a build's base images come from when the cluster has a stand-in for them.

A stand-in does not hide the public image. It is used only if the public registry cannot be resolved or reached, or if
STEERSMAN_OFFLINE is set. Only the images that the Dockerfile names are looked at, so other builds contact no registry here.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from steersman.images._errors import RegistryError
from steersman.images._hosts import user_hosts
from steersman.images._manifests import Manifest
from steersman.images._remote import RemoteImage
from steersman.images.cluster_registry import ClusterRegistry
from steersman.images.reference import ImageNameError, Reference, parse

_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})")
_SOURCE = re.compile(r"(?:--|[,=])from=([^\s,]+)")  # COPY --from=IMAGE, RUN --mount=type=bind,from=IMAGE


class StandIn(NamedTuple):
    """A base image for which the cluster has a stand-in.

    Attributes:
        used: the build takes the stand-in, not the public image.
        why: the failure that made it necessary; empty when offline.
    """

    name: Reference
    used: bool
    why: str = ""


def base_images(dockerfile: str, build_args: Mapping[str, str]) -> set[Reference]:
    """The images that a Dockerfile names. Names of its own stages are among them."""
    variables = dict(build_args)

    def expand(text: str) -> str:
        return _VARIABLE.sub(lambda match: variables.get(match[1] or match[2]) or match[3] or "", text).strip("\"'")

    names = []
    for line in re.sub(r"\\[ \t]*\r?\n", " ", dockerfile).splitlines():
        instruction, *words = line.split() or [""]
        if instruction.upper() == "ARG":
            for name, has_default, default in (word.partition("=") for word in words):
                if has_default and name not in build_args:
                    variables[name] = expand(default)
        elif instruction.upper() == "FROM":
            names += [expand(word) for word in words if not word.startswith("--")][:1]
        elif instruction.upper() in ("COPY", "RUN"):
            names += map(expand, _SOURCE.findall(line))
    return set(_parsed(names))


def named_by(context: str, options: Sequence[str]) -> set[Reference] | None:
    """The base images of a build with buildah's `options`; None if its Dockerfile is not a local file."""
    pairs = list(pairwise(options))
    given = [value for option, value in pairs if option == "--file"]
    arguments = [value.partition("=") for option, value in pairs if option == "--build-arg"]
    build_args = {name: value if equals else os.environ.get(name, "") for name, equals, value in arguments}
    files = [Path(root, name) for name in given for root in (".", context)]
    for file in files or [Path(context, "Containerfile"), Path(context, "Dockerfile")]:
        if file.is_file():
            with suppress(OSError):
                return base_images(file.read_text(encoding="utf-8-sig", errors="replace"), build_args)
    return None


def stand_ins(registry: ClusterRegistry, names: Iterable[Reference]) -> list[StandIn]:
    """Those of some of the cluster's images that are stand-ins, and whether to use each. Raises ApiError."""
    offline = os.environ.get("STEERSMAN_OFFLINE", "").lower() not in ("", "0", "false", "no", "off")
    failures: dict[str, str] = {}  # by registry, which is asked once
    decisions = []
    for name in names:
        if Manifest(*registry.manifest(name)).is_stand_in:
            if not offline and name.domain not in failures:
                failures[name.domain] = _why_unreachable(name)
            why = failures.get(name.domain, "")
            decisions.append(StandIn(name, offline or bool(why), why))
    return decisions


def _why_unreachable(name: Reference) -> str:
    try:
        with RemoteImage.of(name, user_hosts(), impatient=True) as remote:
            remote.resolve(name.target)
    except RegistryError as error:
        if error.unreachable:
            return str(error)
    return ""


def _parsed(names: Iterable[str]) -> Iterator[Reference]:
    for name in names:
        with suppress(ImageNameError):
            yield parse(name)
