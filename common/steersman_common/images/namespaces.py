"""The qualified names under which the cluster's registry stores the images of a namespace.

    web:v1 in shop                    shop.ns.steersman.internal/docker.io/library/web:v1
    localhost:5000/tool:1 in shop     shop.ns.steersman.internal/localhost__5000/tool:1

A qualified name is an ordinary image reference, so Docker, archives, backups and containerd need to know nothing of
namespaces. Every other name is cluster-wide.
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import replace
from typing import Final

from steersman import quantity
from steersman_common.images.reference import ImageNameError, Reference, parse

SUFFIX: Final = ".ns.steersman.internal"
QUOTA: Final = "steersman.io/image-quota"  # a namespace's annotation: a size, or a percentage of the registry
DEFAULT_QUOTA: Final = "steersman.io/default-image-quota"  # an annotation of kube-system, for namespaces without QUOTA
DEFAULT_SHARE: Final = "50%"  # the quota without either annotation
# Roles grant access to images by GROUP and RESOURCE, although the API serves no such kind.
GROUP: Final = "steersman.io"
RESOURCE: Final = "images"

_ENCODED_PORT = re.compile(r"^([^/]+)__(\d+)/")  # a repository's path cannot contain a colon


def prefix(namespace: str) -> str:
    """The registry part of a namespace's qualified names."""
    return f"{namespace}{SUFFIX}"


def namespace_of(name: Reference) -> str:
    """The namespace in a qualified name; empty for any other name."""
    return name.domain.removesuffix(SUFFIX) if name.domain.endswith(SUFFIX) else ""


def parse_for_pod(name: str) -> Reference:
    """Read an image name in a pod's spec. Raises ImageNameError."""
    parsed = parse(name)
    if namespace_of(parsed):
        raise ImageNameError(
            f'pods cannot use the qualified image name "{name}": to run an image of the pod\'s own namespace, '
            f'omit "{parsed.domain}/"'
        )
    return parsed


def qualified(name: Reference, namespace: str) -> Reference:
    """The name of an image in a namespace. A name that is qualified already keeps its own namespace.

    Raises:
        ImageNameError: the result would be too long, or the registry in the name is an IPv6 address.
    """
    if not namespace or namespace_of(name):
        return name
    path = f"{name.domain.lower().replace(':', '__')}/{name.path}"
    return parse(str(replace(name, domain=prefix(namespace), path=path)))


def unqualified(name: Reference) -> Reference:
    """The name that pods use for an image. Raises ImageNameError."""
    if not namespace_of(name):
        return name
    inner = parse(_ENCODED_PORT.sub(r"\1:\2/", str(name).partition("/")[2]))
    if namespace_of(inner):
        raise ImageNameError(f"image name {str(name)!r} contains two namespaces")
    return inner


def plain(name: str) -> str:
    """Strip the namespace from a qualified image name, for display. Return any other text unchanged."""
    return str(unqualified(parse(name))) if f"{SUFFIX}/" in name else name


def parse_quota(text: str, capacity: int) -> int:
    """Return a quota in bytes, for a registry of this capacity. Raises ValueError."""
    with suppress(ValueError, ArithmeticError):
        if not text.startswith("-"):
            return int(text[:-1]) * capacity // 100 if text.endswith("%") else quantity.units(text)
    raise ValueError("must be a size such as 5Gi, or a percentage such as 25%")
