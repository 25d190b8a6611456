"""Generates and merges kubeconfigs from the client configuration.

A kubeconfig embeds its certificates so that it can be copied. Anyone who can read it can act as its user. Merging
replaces the cluster, user and context of the same names, keeps everything else, and makes the context the current one.
"""

from __future__ import annotations

import base64
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from steersman import _contexts, _privatekeys, goyaml
from steersman._files import write_atomically
from steersman.config import ClusterConfig, ConfigError
from steersman.document import Document
from steersman.texts import read_text
from steersman.v1 import cluster_pb2

REST_PORT: Final = 6443
_LISTS: Final = ("clusters", "users", "contexts")


def default_path() -> Path:
    """The file that kubectl writes: the first of KUBECONFIG, else ~/.kube/config."""
    env_path = next((part for part in os.environ.get("KUBECONFIG", "").split(os.pathsep) if part), "")
    return Path(env_path) if env_path else Path.home() / ".kube" / "config"


def server_of(cluster: ClusterConfig) -> str:
    """The URL of the REST interface: as configured, else the first member's host at the usual port."""
    if cluster.server:
        return cluster.server
    return f"https://{cluster.members[0].rpartition(':')[0]}:{REST_PORT}"


def document(cluster: ClusterConfig, server: str = "") -> Document:
    """The kubeconfig of one cluster. Raises ConfigError when a certificate cannot be read."""
    trust, server_name = (cluster.login.trust, cluster.login.server_name) if cluster.login else (_contexts.Trust.CA, "")
    try:
        endpoint = _contexts.endpoint(server or server_of(cluster), trust, cluster.ca, server_name)
    except OSError as error:
        raise ConfigError(f"cannot read {cluster.ca}: {error.strerror}") from None
    if cluster.login is not None:
        return _assembled(cluster.name, cluster.name, endpoint, cluster.name, cluster.login.user, cluster.namespace)
    if cluster.certificate is None or cluster.key is None:
        raise ConfigError(f"cluster {cluster.name} has no credentials")
    credentials = _credentials(_read(cluster.certificate), _read(cluster.key))
    user = f"{cluster.name}-{cluster.certificate.stem}"
    return _assembled(cluster.name, cluster.name, endpoint, user, credentials, cluster.namespace)


def for_user(
    cluster: str, user: str, issued: cluster_pb2.AddUserResponse, server: str, namespace: str = "default"
) -> Document:
    """The kubeconfig for a certificate that the cluster has just issued. Its context is named USER@CLUSTER."""
    credentials = _credentials(issued.certificate_pem, issued.key_pem)
    endpoint = {"server": server, "certificate-authority-data": _base64(issued.ca_pem)}
    return _assembled(f"{user}@{cluster}", cluster, endpoint, f"{cluster}-{user}", credentials, namespace)


def _assembled(
    name: str, cluster: str, endpoint: Document, user: str, credentials: Document, namespace: str
) -> Document:
    context: Document = {"cluster": cluster, "user": user}
    if namespace != "default":
        context["namespace"] = namespace
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": cluster, "cluster": endpoint}],
        "users": [{"name": user, "user": credentials}],
        "contexts": [{"name": name, "context": context}],
        "current-context": name,
        "preferences": {},
    }


def _base64(content: bytes) -> str:
    return base64.b64encode(content).decode()


def _credentials(certificate: bytes, key: bytes) -> Document:
    return {"client-certificate-data": _base64(certificate), "client-key-data": _base64(_privatekeys.in_sec1_form(key))}


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from None


def merged(present: Mapping[str, Any], added: Mapping[str, Any]) -> Document:
    """Add the clusters, users and contexts of `added` to `present`, and select the added context."""
    result = {"apiVersion": "v1", "kind": "Config", **present}
    for key in _LISTS:
        names = {entry["name"] for entry in added[key]}
        others = [entry for entry in present.get(key) or () if entry.get("name") not in names]
        result[key] = [*others, *added[key]]
    result["current-context"] = added["current-context"]
    return result


def without(present: Mapping[str, Any], name: str, successor: str = "") -> Document:
    """Remove the cluster `name`, its contexts and their users. If the current context is removed, select `successor` if
    it exists.
    """
    removed = [entry for entry in present.get("contexts") or () if (entry.get("context") or {}).get("cluster") == name]
    remaining = [entry for entry in present.get("contexts") or () if entry not in removed]
    still_used = {entry["context"].get("user") for entry in remaining if entry.get("context")}
    users = {entry["context"].get("user") for entry in removed} - still_used
    result = {
        **present,
        "clusters": [entry for entry in present.get("clusters") or () if entry.get("name") != name],
        "users": [entry for entry in present.get("users") or () if entry.get("name") not in users],
        "contexts": remaining,
    }
    if present.get("current-context") in {entry.get("name") for entry in removed}:
        result["current-context"] = successor if successor in {entry.get("name") for entry in remaining} else ""
    return result


def read(path: Path) -> Document:
    """Read a kubeconfig. A missing file counts as empty. Raises ConfigError."""
    try:
        content = goyaml.load(read_text(path)) or {}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise ConfigError(f"cannot read {path}: {error}") from None
    if not isinstance(content, dict) or any(not isinstance(content.get(key) or [], list) for key in _LISTS):
        raise ConfigError(f"{path} is not a kubeconfig")
    for key in _LISTS:
        if any(not isinstance(entry, dict) for entry in content.get(key) or ()):
            raise ConfigError(f"{path} is not a kubeconfig: {key} must be a list of named entries")
    return content


def write(path: Path, content: Mapping[str, Any]) -> None:
    """Replace the file atomically, readable only by its owner. Raises ConfigError."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_atomically(path, yaml.safe_dump(dict(content), sort_keys=False), 0o600)
    except OSError as error:
        raise ConfigError(f"cannot write {path}: {error.strerror}") from None
