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

import logging
import os
import socket
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import msgspec
import yaml

from steersman import _contexts, _interfaces, goyaml
from steersman._files import write_atomically
from steersman._tokens import LoginError, TokenFile
from steersman.texts import read_text

log = logging.getLogger(__name__)

_SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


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
    local_address: _interfaces.HostAddress | None = None  # on a control host: its address, which `load` follows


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
        ConfigError: there is none, or a field is missing. Or neither an argument nor $STEERSMAN_CONFIG chooses a
            cluster, and $KUBECONFIG selects another Steersman cluster or user than the current one.
    """
    config = _load(path or default_path(), cluster)
    is_chosen = path or cluster or os.environ.get("STEERSMAN_CONFIG")
    if not is_chosen and os.environ.get("KUBECONFIG"):
        from steersman._kubectlchoice import conflict  # noqa: PLC0415 - most commands do without it

        if reason := conflict(config.name, config.ca, config.certificate):
            raise ConfigError(reason)
    return config


def _load(path: Path, cluster: str) -> ClusterConfig:
    paths = [path] if path.exists() else [Path(part) for part in str(path).split(os.pathsep) if part]
    documents = {each: _parsed(each) for each in paths}
    if kubeconfigs := {each: content for each, content in documents.items() if _contexts.is_kubeconfig(content)}:
        return _of_kubeconfig(kubeconfigs, cluster)
    if path == Path(_contexts.kubectl_files()) and not any(documents.values()):
        raise ConfigError(f"the kubeconfig {path} is missing or empty: write it with `steer kubeconfig --merge`")
    document = _checked(path, documents.get(path, {}))
    name = cluster or document.get("current") or ""
    if not name:
        from steersman._kubectlchoice import kubeconfig_hint  # noqa: PLC0415 - only for this error

        raise ConfigError(
            f"{path} has no current cluster: start one with `steer lab up`, or select one with `steer config "
            "use-context NAME`. After `steer cluster init`, the control hosts have a configuration. After the playbook, "
            "set STEERSMAN_CONFIG to ~/.steersman/clusters/NAME/config.yaml on the machine that ran it"
            + kubeconfig_hint()
        )
    entry = document["clusters"].get(name)
    if not isinstance(entry, dict):
        known = ", ".join(sorted(document["clusters"])) or "none"
        raise ConfigError(f"{path} has no cluster {name!r} (configured clusters: {known})")
    missing = [key for key in ("members", "ca", "certificate", "key") if not entry.get(key)]
    if missing:
        raise ConfigError(f"{path}: clusters.{name} is missing {', '.join(missing)}")
    base = path.parent
    config = ClusterConfig(
        name=name,
        members=tuple(entry["members"]),
        ca=base / entry["ca"],
        certificate=base / entry["certificate"],
        key=base / entry["key"],
        namespace=entry.get("namespace") or "default",
        server=entry.get("server") or "",
    )
    try:  # by host name, because the file may be a copy from another machine
        hosts = msgspec.convert(entry.get("hosts", {}), dict[str, _interfaces.HostAddress])
        return _relocated(config, hosts[socket.gethostname()]) if socket.gethostname() in hosts else config
    except (msgspec.ValidationError, ValueError) as error:
        raise ConfigError(f"{path}: clusters.{name}.hosts is invalid ({error}): remove it") from None


def _relocated(config: ClusterConfig, last: _interfaces.HostAddress) -> ClusterConfig:
    """Use this control host's current address, as its member does."""
    current = _interfaces.successor(last, _interfaces.read()) or last
    server, *members = (_interfaces.with_host(old, last.ip, current.ip) for old in (config.server, *config.members))
    return replace(config, members=tuple(members), server=server, local_address=current)


def discover(cluster: str = "") -> ClusterConfig:
    """Load the first configuration that is present.

    - $STEERSMAN_CONFIG
    - ~/.steersman/config.yaml, if it lists a cluster
    - $KUBECONFIG
    - The service account, in a pod, unless `cluster` is given
    - ~/.kube/config

    A configuration that is present but faulty raises ConfigError, because the next one may lead to another cluster.
    """
    # Unlike pathlib, os.path does not raise for a container's user whose home is unknown or unreadable.
    own, kubeconfig = (Path(os.path.expanduser(name)) for name in ("~/.steersman/config.yaml", "~/.kube/config"))  # noqa: PTH111
    if os.environ.get("STEERSMAN_CONFIG") or (os.access(own, os.F_OK) and _lists_clusters(own)):
        return load(cluster=cluster)
    fallback = _of_kubernetes_settings(cluster, own, kubeconfig)
    if os.access(own, os.F_OK):  # the program may be meant for a lab that has been deleted
        log.warning("Warning: %s lists no cluster, so using the context %r at %s", own, fallback.name, fallback.server)
    return fallback


def _of_kubernetes_settings(cluster: str, own: Path, kubeconfig: Path) -> ClusterConfig:
    """Load $KUBECONFIG, the pod's service account or ~/.kube/config. `own` is Steersman's file, for the error message."""
    if files := os.environ.get("KUBECONFIG"):
        if not any(os.access(file, os.F_OK) for file in files.split(os.pathsep)):
            raise ConfigError(f"KUBECONFIG is set to {files}, which does not exist")
        return load(Path(files), cluster)
    if not cluster and (account := _of_service_account()):
        return account
    if os.access(kubeconfig, os.F_OK):
        return load(kubeconfig, cluster)
    if not cluster and os.environ.get("KUBERNETES_SERVICE_HOST"):
        raise ConfigError(f"this pod has no token in {_SERVICE_ACCOUNT}: set automountServiceAccountToken to true")
    raise ConfigError(
        f"no cluster {f'{cluster!r} ' if cluster else ''}is configured in {own} or {kubeconfig}: set KUBECONFIG, or start "
        "a cluster with `steer lab up`"
    )


def _lists_clusters(path: Path) -> bool:
    document = _parsed(path)
    return _contexts.is_kubeconfig(document) or bool(_checked(path, document)["clusters"])


def _of_service_account() -> ClusterConfig | None:
    """Build a pod's configuration, if this is one. The token is read again every minute, and whenever it is refused."""
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT") or "443"
    if not host or not os.access(_SERVICE_ACCOUNT / "token", os.F_OK):
        return None
    address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    token, namespace = _SERVICE_ACCOUNT / "token", _SERVICE_ACCOUNT / "namespace"
    return ClusterConfig(
        name="in-cluster",
        members=(address,),
        ca=_SERVICE_ACCOUNT / "ca.crt",
        certificate=None,
        key=None,
        namespace=read_text(namespace).strip() if namespace.exists() else "default",
        server=f"https://{address}",
        login=_contexts.Login({"tokenFile": str(token)}, TokenFile(token), impersonation=(), server_name=""),
    )


def _of_kubeconfig(documents: dict[Path, Any], context_name: str) -> ClusterConfig:
    """Convert a kubeconfig context. Its server is also the gRPC address, because the REST port serves gRPC too."""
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
        **({"hosts": {socket.gethostname(): msgspec.to_builtins(local)}} if (local := cluster.local_address) else {}),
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
