"""Gives root and the user who called sudo an administrator's certificate, for `steer` and kubectl."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman import _interfaces, kubeconfig
from steersman import config as configuration
from steersman._files import write_atomically
from steersman.clock import SystemClock
from steersman.config import ClusterConfig, ConfigError
from steersman.document import Document
from steersman.v1.cluster_pb2 import MembersResponse
from steersman_cli.machine import invoker, userfiles
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.identity import MASTERS
from steersman_installer import member
from steersman_installer.flags import Flags
from steersman_installer.host import Host

ADMIN: Final = "admin"


def _credentials(config_file: Path, cluster: str) -> Path:
    return config_file.absolute().parent / "credentials" / cluster


def _is_ours(config_file: Path, cluster: str) -> bool:
    entry = configuration.read(config_file)["clusters"].get(cluster) or {}
    return Path(entry.get("ca", "")).parent == _credentials(config_file, cluster)


def add(host: Host, cluster: str, flags: Flags, membership: MembersResponse) -> list[Path]:
    """Add the cluster to the users' configurations with a new certificate; return the files. Problems are warnings."""
    user, authority = invoker.current(), PkiFolder(host.layout.pki).authority(SystemClock())
    pair = authority.issue_user(ADMIN, [MASTERS])
    contents = {"ca.crt": authority.certificate_pem, f"{ADMIN}.crt": pair.certificate, f"{ADMIN}.key": pair.key}
    written: list[Path] = []
    others = (other.grpc_address for other in membership.members if other.name != flags.get("--name"))
    members, server = (member.grpc_address(flags), *filter(None, others)), member.server_url(flags)
    address = member.address_of(flags)
    local = _interfaces.find(address, _interfaces.read())
    if user.select("https_proxy", "HTTPS_PROXY") and address not in ",".join(
        user.select("no_proxy", "NO_PROXY").values()
    ):
        host.warn(
            f"you use an HTTP proxy: add {address} and the other control hosts to no_proxy. For image pulls, set "
            "HTTPS_PROXY and NO_PROXY in /etc/default/steersman-node"
        )
    try:
        for path in userfiles.steer_files(user):
            with userfiles.opened(path, user):
                existing = configuration.read(path)["clusters"].get(cluster)
                if existing and not _is_ours(path, cluster):
                    raise ConfigError(f"{path} already has another cluster named {cluster!r}")
                directory = _credentials(path, cluster)
                for parent in (path.parent, directory):
                    parent.mkdir(parents=True, exist_ok=True, mode=0o700)
                for name, content in contents.items():
                    write_atomically(directory / name, content, 0o600)
                ca, certificate, key = (directory / name for name in contents)
                namespace = (existing or {}).get("namespace") or "default"
                config = ClusterConfig(cluster, members, ca, certificate, key, namespace, server, local_address=local)
                configuration.save(config, path, make_current=not existing)
            written.append(path)
        written.append(_add_to_kubectl(host, config, member.local_server_url(flags), user))
    except ConfigError as error:
        host.warn(f"the cluster was not added to your configuration: {error}. Fix that, and repeat this command")
    return written


def _add_to_kubectl(host: Host, config: ClusterConfig, server: str, user: invoker.Invoker) -> Path:
    """Add the cluster to the user's kubeconfig. Keep the current context, which may be a production cluster."""
    path, added = userfiles.kubectl_file(user), kubeconfig.document(config, server)
    with userfiles.opened(path, user):
        present = kubeconfig.read(path)
        if not _is_same_cluster(present, added, config):
            raise ConfigError(f"{path} already has another cluster named {config.name!r}")
        merged = kubeconfig.merged(present, added)
        if present.get("current-context") not in (None, "", config.name):
            merged["current-context"] = present["current-context"]
            host.progress(f"to use the cluster with kubectl, run `kubectl config use-context {config.name}`")
        kubeconfig.write(path.resolve(), merged)
    return path


def _endpoint(document: Document, cluster: str) -> Document:
    entries = (entry for entry in document.get("clusters") or () if entry.get("name") == cluster)
    return next((entry.get("cluster") or {} for entry in entries), {})


def _is_same_cluster(present: Document, added: Document, config: ClusterConfig) -> bool:
    """Return whether the existing kubeconfig entry, if any, has the same server or the same CA.

    One match is enough, because reinstalling a cluster changes its CA, and reconfiguring it can change its address.
    """
    before, after = _endpoint(present, config.name), _endpoint(added, config.name)
    ca = "certificate-authority-data"
    return not before or before.get("server") in (after["server"], config.server) or before.get(ca) == after[ca]


def remove(host: Host, cluster: str, *servers: str) -> None:
    """Remove the cluster and its credentials from the users' configurations. A ConfigError becomes a warning."""
    user = invoker.current()
    try:
        for path in userfiles.steer_files(user):
            with userfiles.opened(path, user):
                if _is_ours(path, cluster):
                    with suppress(FileNotFoundError):
                        shutil.rmtree(_credentials(path, cluster))
                    configuration.forget(cluster, path)
        path = userfiles.kubectl_file(user)
        with userfiles.opened(path, user):
            present = kubeconfig.read(path)
            if _endpoint(present, cluster).get("server") in servers:
                kubeconfig.write(path.resolve(), kubeconfig.without(present, cluster))
    except ConfigError as error:
        host.warn(f"the cluster was not removed from your configuration: {error}")
