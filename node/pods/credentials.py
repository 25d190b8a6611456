"""Which credentials a pod's images are pulled with: its imagePullSecrets, then the node's own Docker configuration.

Both hold them by registry, in one of Docker's two forms. A name may have a path, which must be the beginning of the
image's, and wildcards in each part of its host (`*.azurecr.io`). The most specific come first, and all that match are tried,
as the kubelet does (k8s.io/kubernetes/pkg/credentialprovider).
"""

from __future__ import annotations

import base64
import binascii
import logging
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from node.runtime import interface as rt
from node.runtime.images.reference import DEFAULT_DOMAIN, parse
from steersman.types.core import Pod, Secret
from steersman_common.images.logins import DOCKER_HUB_NAMES

log = logging.getLogger(__name__)

T = TypeVar("T")

MALFORMED = (ValueError, TypeError, AttributeError, binascii.Error, msgspec.MsgspecError)


def pull_secrets(pod: Pod, image: str, secrets: Mapping[str, Secret]) -> tuple[rt.PullSecret, ...]:
    """Logins for an image from the pod's imagePullSecrets, the most specific first.

    Raises:
        RuntimeFailure: the image's name is invalid.
    """
    entries: list[tuple[str, rt.PullSecret]] = []
    for named in pod.spec.image_pull_secrets:
        secret = secrets.get(f"{pod.namespace}/{named.name}")
        if secret is not None:
            entries += [(place, rt.PullSecret(secret.uid, login)) for place, login in _entries(secret)]
    return tuple(matching_auths(image, entries))


def docker_configs(kubelet_dir: Path) -> tuple[Path, ...]:
    """Where a node's own credentials may be: the kubelet's place, and what `docker login` wrote for the agent's user."""
    return kubelet_dir / "config.json", Path.home() / ".docker/config.json"


def node_auths(image: str, files: Iterable[Path]) -> list[rt.RegistryAuth]:
    """Credentials for an image from Docker configurations on this node, as they are now. Blocks for a moment.

    Raises:
        RuntimeFailure: the image's name is invalid.
    """
    found: list[tuple[str, rt.RegistryAuth]] = []
    for file in files:
        try:
            found += _read(file.read_bytes())
        except FileNotFoundError:
            continue
        except (OSError, *MALFORMED) as error:
            log.warning("cannot read registry credentials from %s: %s", file, error)
    return matching_auths(image, found)


def matching_auths(image: str, entries: list[tuple[str, T]]) -> list[T]:
    """The credentials whose place matches an image, the most specific first."""
    reference = parse(image)
    entries = sorted(entries, key=lambda entry: entry[0], reverse=True)
    return [auth for place, auth in entries if matches(place, reference.domain, reference.path)]


def matches(place: str, domain: str, path: str) -> bool:
    """Whether credentials for a place ("*.example.org:5000/team") are for an image's registry and repository."""
    server, _, below = place.partition("/")
    if domain == DEFAULT_DOMAIN and server in DOCKER_HUB_NAMES:
        return f"library/{below}" == path or path.startswith(below)
    host, _, port = server.partition(":")
    wanted_host, _, wanted_port = domain.partition(":")
    parts, wanted = host.split("."), wanted_host.split(".")
    return (
        port == wanted_port
        and len(parts) == len(wanted)
        and all(map(fnmatchcase, wanted, parts))
        and path.startswith(below)
    )


def _entries(secret: Secret) -> list[tuple[str, rt.RegistryAuth]]:
    """The credentials in a Secret of type kubernetes.io/dockerconfigjson or kubernetes.io/dockercfg, by place."""
    try:
        if ".dockerconfigjson" in secret.data:
            return _read(base64.b64decode(secret.data[".dockerconfigjson"]))
        return parse_auths(msgspec.json.decode(base64.b64decode(secret.data.get(".dockercfg", "e30="))))
    except MALFORMED as error:
        log.warning("imagePullSecret %s is not a Docker configuration: %s", secret.key, error)
        return []


def _read(configuration: bytes) -> list[tuple[str, rt.RegistryAuth]]:
    return parse_auths(msgspec.json.decode(configuration).get("auths") or {})


def parse_auths(entries: Mapping[str, Any]) -> list[tuple[str, rt.RegistryAuth]]:
    """Docker's `auths` as places and their credentials. An empty entry belongs to a credential helper and is left out."""
    return [(place_of(name), rt.RegistryAuth.from_entry(entry)) for name, entry in entries.items() if entry]


def place_of(name: str) -> str:
    """A registry, and a path below it, from Docker's key: "https://index.docker.io/v1/" means the whole registry."""
    server, _, path = name.removeprefix("https://").removeprefix("http://").partition("/")
    for version in ("v1", "v2"):
        path = path.removeprefix(f"{version}/") if path != version else ""
    return f"{server}/{path}".rstrip("/")
