"""The client configuration file, with the addresses and credentials of clusters.

`$STEERSMAN_CONFIG`, else `~/.steersman/config.yaml`:

    current: lab
    clusters:
      lab:
        members: ["127.0.0.1:7443"]     # gRPC addresses; any of them answers
        ca: lab/ca.crt                  # relative paths are relative to this file
        certificate: lab/admin.crt
        key: lab/admin.key
        namespace: default
        server: https://127.0.0.1:6443  # the REST interface, which Kubernetes' tools use

A kubeconfig can be used in its place. Its contexts then count as the clusters.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from steersman import _contexts, goyaml
from steersman._files import write_atomically
from steersman._tokens import LoginError
from steersman.texts import read_text


class ConfigError(Exception):
    """The configuration is missing or wrong; the message says where and how to fix it."""


@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """The addresses and credentials of one cluster. Paths are absolute."""

    name: str
    members: tuple[str, ...]
    ca: Path
    certificate: Path | None  # None: the user has a token instead
    key: Path | None
    namespace: str = "default"
    server: str = ""  # URL of the REST interface, for Kubernetes' tools; empty: the first member's host, port 6443
    login: _contexts.Login | None = None  # a kubeconfig's token and other settings
    image_namespace: str = ""  # use this namespace's images even with the permission for cluster-wide images


def default_path() -> Path:
    """The path of the configuration file: $STEERSMAN_CONFIG, or ~/.steersman/config.yaml."""
    return Path(os.environ.get("STEERSMAN_CONFIG") or Path.home() / ".steersman" / "config.yaml")


def read(path: Path) -> dict[str, Any]:
    """Read a configuration file. A missing file counts as empty.

    Raises:
        ConfigError: it is not YAML of the form above.
    """
    return _checked(path, _parsed(path))


def _parsed(path: Path) -> Any:
    try:
        return goyaml.load(read_text(path)) or {}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise ConfigError(f"cannot read {path}: {error}") from error


def _checked(path: Path, document: Any) -> dict[str, Any]:
    if _contexts.is_kubeconfig(document):
        raise ConfigError(f"{path} is a kubeconfig: view and change it with `kubectl config`")
    if not isinstance(document, dict) or not isinstance(document.setdefault("clusters", {}), dict):
        raise ConfigError(f"{path}: expected a mapping with `current` and `clusters`")
    return document


def load(path: Path | None = None, cluster: str = "") -> ClusterConfig:
    """Load the configuration of the named cluster, or of the current one.

    `path` may also be a kubeconfig, or several in the format of $KUBECONFIG. `cluster` then names a context.

    Raises:
        ConfigError: there is none, or a field is missing.
    """
    path = path or default_path()
    paths = [path] if path.exists() else [Path(part) for part in str(path).split(os.pathsep) if part]
    documents = {each: _parsed(each) for each in paths}
    if kubeconfigs := {each: content for each, content in documents.items() if _contexts.is_kubeconfig(content)}:
        return _of_kubeconfig(kubeconfigs, cluster)
    document = _checked(path, documents.get(path, {}))
    name = cluster or document.get("current") or ""
    if not name:
        raise ConfigError(
            f"{path} has no current cluster: start one with `steer lab up`, or select one with `steer config "
            "use-context NAME`. In an installed cluster, only the control hosts have a configuration"
        )
    entry = document["clusters"].get(name)
    if not isinstance(entry, dict):
        known = ", ".join(sorted(document["clusters"])) or "none"
        raise ConfigError(f"{path} has no cluster {name!r} (configured clusters: {known})")
    missing = [key for key in ("members", "ca", "certificate", "key") if not entry.get(key)]
    if missing:
        raise ConfigError(f"{path}: clusters.{name} is missing {', '.join(missing)}")
    base = path.parent
    return ClusterConfig(
        name=name,
        members=tuple(entry["members"]),
        ca=base / entry["ca"],
        certificate=base / entry["certificate"],
        key=base / entry["key"],
        namespace=entry.get("namespace") or "default",
        server=entry.get("server") or "",
    )


def _of_kubeconfig(documents: dict[Path, Any], context_name: str) -> ClusterConfig:
    """GRPC calls go to the kubeconfig's server, because the REST port serves them too."""
    files = os.pathsep.join(map(str, documents))
    try:
        context = _contexts.select(documents, context_name)
    except LoginError as error:
        raise ConfigError(f"{files}: {error}") from None
    except (AttributeError, TypeError):
        raise ConfigError(f"{files} is not a valid kubeconfig: `kubectl config view` shows the faulty field") from None
    return ClusterConfig(
        name=context.name,
        members=(context.address,),
        ca=context.ca,
        certificate=context.certificate,
        key=context.key,
        namespace=context.namespace,
        server=context.server,
        login=context.login,
    )


def _write(path: Path, document: dict[str, Any]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    write_atomically(path, yaml.safe_dump(document, sort_keys=False), mode=None)


def save(cluster: ClusterConfig, path: Path | None = None, *, make_current: bool = True) -> None:
    """Add or replace a cluster. The file is replaced atomically."""
    if cluster.login is not None:
        raise ConfigError(f"{cluster.name} is a context of a kubeconfig: change it with `kubectl config`")
    path = path or default_path()
    document = read(path)
    document["clusters"][cluster.name] = {
        "members": list(cluster.members),
        "ca": str(cluster.ca),
        "certificate": str(cluster.certificate),
        "key": str(cluster.key),
        "namespace": cluster.namespace,
        **({"server": cluster.server} if cluster.server else {}),
    }
    if make_current:
        document["current"] = cluster.name
    _write(path, document)


def forget(name: str, path: Path | None = None) -> None:
    """Remove a cluster. If it was the current one, the first remaining cluster becomes current."""
    path = path or default_path()
    document = read(path)
    if document["clusters"].pop(name, None) is None:
        return
    if document.get("current") == name:
        document["current"] = next(iter(document["clusters"]), "")
    _write(path, document)
