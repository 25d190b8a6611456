"""Image references, read and normalised as Docker does (the grammar is distribution/reference's).

    busybox                    docker.io/library/busybox:latest
    bitnami/redis:7            docker.io/bitnami/redis:7
    localhost/tool             localhost/tool:latest
    registry.lab:5000/a/b@sha256:…   unchanged

The part before the first slash is a registry if it has a dot or a colon, or is `localhost`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

DEFAULT_DOMAIN = "docker.io"
_DOMAIN = re.compile(
    r"(?:[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)(?:\.[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)*(?::[0-9]+)?"
    r"|\[[0-9a-fA-F:]+\](?::[0-9]+)?"
)
_PATH = re.compile(r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*")
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}")
_DIGEST = re.compile(r"[a-z0-9]+(?:[.+_-][a-z0-9]+)*:[0-9a-fA-F]{32,}")
_MAX_NAME = 255  # characters of the domain and the path together


class ImageNameError(ValueError):
    """A string is not a valid image name; the message says which part is wrong."""


@dataclass(frozen=True, slots=True)
class Reference:
    """A normalised image reference. `tag`, `digest` or both are set."""

    domain: str
    path: str
    tag: str = ""
    digest: str = ""

    def __str__(self) -> str:
        tag = f":{self.tag}" if self.tag else ""
        digest = f"@{self.digest}" if self.digest else ""
        return f"{self.repository}{tag}{digest}"

    @property
    def repository(self) -> str:
        """The name without tag and digest."""
        return f"{self.domain}/{self.path}"

    @property
    def target(self) -> str:
        """The digest if there is one, and otherwise the tag."""
        return self.digest or self.tag

    @property
    def familiar(self) -> str:
        """The short form that Docker displays, without the default registry and `library/`."""
        name = self.repository.removeprefix(f"{DEFAULT_DOMAIN}/")
        if self.domain == DEFAULT_DOMAIN and name.count("/") == 1:
            name = name.removeprefix("library/")
        return f"{name}{str(self).removeprefix(self.repository)}"


def parse(text: str) -> Reference:
    """Read and normalise a reference. Raises ImageNameError."""
    rest, at, digest = text.partition("@")
    if at and not _DIGEST.fullmatch(digest):
        raise _invalid(text, f"{digest!r} is not a digest (algorithm:hex)")
    head, slash, tail = rest.partition("/")
    if slash and ("." in head or ":" in head or head == "localhost" or head != head.lower()):
        domain, rest = head, tail
    else:
        domain = DEFAULT_DOMAIN
    domain = DEFAULT_DOMAIN if domain == "index.docker.io" else domain
    path, colon, tag = rest.partition(":")
    if domain == DEFAULT_DOMAIN and path and "/" not in path:
        path = f"library/{path}"
    if not _DOMAIN.fullmatch(domain):
        raise _invalid(text, f"{domain!r} is not a registry (host or host:port)")
    if not _PATH.fullmatch(path):
        problem = (
            "the repository name must be lower case" if path != path.lower() else f"{path!r} is not a repository name"
        )
        raise _invalid(text, problem)
    if len(domain) + 1 + len(path) > _MAX_NAME:
        raise _invalid(text, f"the repository name is longer than {_MAX_NAME} characters")
    if colon and not _TAG.fullmatch(tag):
        raise _invalid(text, f"{tag!r} is not a tag")
    return Reference(domain, path, tag or ("" if digest else "latest"), digest)


def short_digest(digest: str) -> str:
    """Abbreviate a digest to 12 hexadecimal digits, as in `steer image list`."""
    return digest.removeprefix("sha256:")[:12]


def _invalid(text: str, why: str) -> ImageNameError:
    return ImageNameError(f"couldn't parse image name {text!r}: {why}")
