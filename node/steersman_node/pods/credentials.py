"""Which credentials a pod's images are pulled with: its imagePullSecrets, then the node's own Docker configuration.

Both store credentials by scope, in one of Docker's two formats. A scope is a registry with an optional path prefix, and
each part of its host may have wildcards (`*.azurecr.io`). All matching credentials are tried, the most specific first,
as the kubelet does (k8s.io/kubernetes/pkg/credentialprovider).

Credentials are sent only to the registry, its mirrors and their token services.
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

from steersman.types.core import Pod, Secret
from steersman_common.images.logins import DOCKER_HUB_NAMES
from steersman_node.runtime import interface as rt
from steersman_node.runtime.images.reference import DEFAULT_DOMAIN, parse

log = logging.getLogger(__name__)

T = TypeVar("T")

MALFORMED = (ValueError, TypeError, AttributeError, binascii.Error, msgspec.MsgspecError)


def pull_secrets(pod: Pod, image: str, secrets: Mapping[str, Secret]) -> tuple[rt.PullSecret, ...]:
    """Logins for an image from the pod's imagePullSecrets, the most specific first.

    Raises:
        RuntimeFailure: the image's name is invalid.
    """
    entries: list[tuple[str, rt.PullSecret]] = []
    for secret_ref in pod.spec.image_pull_secrets:
        secret = secrets.get(f"{pod.namespace}/{secret_ref.name}")
        if secret is not None:
            entries += [(scope, rt.PullSecret(secret.uid, login)) for scope, login in _entries(secret)]
    return tuple(matching_auths(image, entries))


def missing_pull_secrets(pod: Pod, secrets: Mapping[str, Secret]) -> str:
    """Return the kubelet's warning about imagePullSecrets that do not exist, or ""."""
    names = [
        ref.name for ref in pod.spec.image_pull_secrets if ref.name and f"{pod.namespace}/{ref.name}" not in secrets
    ]
    if not names:
        return ""
    return f"Unable to retrieve some image pull secrets ({', '.join(names)}); attempting to pull the image may not succeed."


def docker_configs(kubelet_dir: Path) -> tuple[Path, ...]:
    """Return the paths of the node's Docker configurations: the kubelet's, and that of the agent's user."""
    return kubelet_dir / "config.json", Path.home() / ".docker/config.json"


def node_auths(image: str, files: Iterable[Path]) -> list[rt.RegistryAuth]:
    """Credentials for an image from Docker configurations on this node, as they are now. Blocks for a moment.

    Raises:
        RuntimeFailure: the image's name is invalid.
    """
    entries: list[tuple[str, rt.RegistryAuth]] = []
    for file in files:
        try:
            entries += _read(file.read_bytes())
        except FileNotFoundError:
            continue
        except (OSError, *MALFORMED) as error:
            log.warning("cannot read registry credentials from %s: %s", file, error)
    return matching_auths(image, entries)


def matching_auths(image: str, entries: list[tuple[str, T]]) -> list[T]:
    """Return the credentials whose scope matches an image, the most specific first."""
    reference = parse(image)
    entries = sorted(entries, key=lambda entry: entry[0], reverse=True)
    return [auth for scope, auth in entries if matches(scope, reference.domain, reference.path)]


def matches(scope: str, domain: str, path: str) -> bool:
    """Whether a scope ("*.example.org:5000/team") covers an image's registry and repository."""
    server, _, path_prefix = scope.partition("/")
    if domain == DEFAULT_DOMAIN and server in DOCKER_HUB_NAMES:
        return f"library/{path_prefix}" == path or path.startswith(path_prefix)
    host, _, port = server.partition(":")
    image_host, _, image_port = domain.partition(":")
    parts, image_parts = host.split("."), image_host.split(".")
    return (
        port == image_port
        and len(parts) == len(image_parts)
        and all(map(fnmatchcase, image_parts, parts))
        and path.startswith(path_prefix)
    )


def _entries(secret: Secret) -> list[tuple[str, rt.RegistryAuth]]:
    """Return the scopes and credentials in a kubernetes.io/dockerconfigjson or kubernetes.io/dockercfg Secret."""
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
    """Parse Docker's `auths` into scopes and credentials. Empty entries belong to credential helpers and are skipped."""
    return [(scope_of(name), rt.RegistryAuth.from_entry(entry)) for name, entry in entries.items() if entry]


def scope_of(name: str) -> str:
    """Convert a key of Docker's `auths` to a scope. "https://index.docker.io/v1/" means the whole registry."""
    server, _, path = name.removeprefix("https://").removeprefix("http://").partition("/")
    for version in ("v1", "v2"):
        path = path.removeprefix(f"{version}/") if path != version else ""
    return f"{server}/{path}".rstrip("/")
