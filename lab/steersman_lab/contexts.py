"""Adds a lab to the configuration files of `steer` and kubectl, and removes it from them.

Under sudo, both root and the invoker (the user who ran sudo) are configured. The invoker becomes the owner of the
administrator's certificate and key. The invoker's files are written with the invoker's permissions, so that root owns
nothing in that home directory.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from steersman import config as configuration
from steersman import kubeconfig
from steersman.config import ClusterConfig, ConfigError
from steersman.document import Document
from steersman_cli.machine.invoker import Invoker
from steersman_cli.machine.progress import Progress
from steersman_cli.machine.userfiles import kubectl_file, opened, steer_files
from steersman_lab.topology import LOCALHOST, STATE_ROOT, Topology


def add(topology: Topology, cluster: ClusterConfig, invoker: Invoker, progress: Progress) -> None:
    """Make the lab the current cluster of `steer`, and write its own kubeconfig. Raises ConfigError."""
    kubeconfig.write(topology.kubeconfig, kubeconfig.document(cluster))
    if invoker.used_sudo:
        cluster.ca.parent.chmod(0o711)  # the CA's key stays readable by root alone
        assert cluster.certificate is not None
        assert cluster.key is not None
        for file in (cluster.ca, cluster.certificate, cluster.key, topology.kubeconfig):
            os.chown(file, invoker.uid, invoker.gid)
        with invoker.permissions():
            if not os.access(cluster.key, os.R_OK, effective_ids=True):
                progress(f"warning: {invoker.name} cannot read {cluster.key}: run `chmod o+x {STATE_ROOT.parent}`")
    for path in steer_files(invoker):
        with opened(path, invoker):
            existing_entry = configuration.read(path)["clusters"].get(cluster.name) or {}
            configuration.save(replace(cluster, namespace=existing_entry.get("namespace") or cluster.namespace), path)


def current(invoker: Invoker) -> str:
    """The name of the user's current cluster, or "". Raises ConfigError."""
    path = steer_files(invoker)[-1]
    with opened(path, invoker):
        return str(configuration.read(path).get("current") or "")


def add_to_kubectl(cluster: ClusterConfig, invoker: Invoker, *, switch: bool) -> bool:
    """Add a context to the user's kubeconfig; returns whether it is now the current one. Raises ConfigError.

    Without `switch`, the current context is replaced only if it is a lab. Any other may be a production cluster.
    """
    path = kubectl_file(invoker)
    added = kubeconfig.document(cluster)
    if path.is_relative_to(STATE_ROOT):  # a lab's own file
        return path.parent.name == cluster.name
    with opened(path, invoker):
        existing = kubeconfig.read(path)
        is_name_taken = cluster.name in _names(existing, "clusters") | _names(existing, "contexts")
        if is_name_taken and not switch and not _is_lab(existing, cluster.name):
            raise ConfigError(f"{path} already has a different cluster named {cluster.name!r}")
        merged = kubeconfig.merged(existing, added)
        for context in existing.get("contexts") or ():
            if context.get("name") == cluster.name and (namespace := (context.get("context") or {}).get("namespace")):
                added["contexts"][0]["context"]["namespace"] = namespace
        current_context = existing.get("current-context")
        if current_context and not switch and not _is_lab(existing, current_context):
            merged["current-context"] = current_context
        kubeconfig.write(path.resolve(), merged)
    return merged["current-context"] == cluster.name


def remove(name: str, invoker: Invoker, progress: Progress) -> None:
    """Remove a lab from the files that `add` and `add_to_kubectl` wrote; a file that cannot be changed is reported."""
    try:
        successor = ""
        for path in steer_files(invoker):
            with opened(path, invoker):
                entry = configuration.read(path)["clusters"].get(name) or {}
                if Path(entry.get("ca") or "").is_relative_to(Topology(name).directory):  # else it is no lab
                    configuration.forget(name, path)
                successor = configuration.read(path).get("current") or ""
        path = kubectl_file(invoker)
        with opened(path, invoker):
            present = kubeconfig.read(path)
            if _is_lab(present, name) and not path.is_relative_to(STATE_ROOT):
                successor = successor if _is_lab(present, successor) else ""
                kubeconfig.write(path.resolve(), kubeconfig.without(present, name, successor))
                progress(f"removed the context {name} from {path}")
    except ConfigError as error:
        progress(f"cannot remove the context {name} from the configuration: {error}")


def _names(document: Document, section: str) -> set[str]:
    return {entry.get("name") for entry in document.get(section) or ()}


def _is_lab(document: Document, name: str) -> bool:
    """Whether a kubeconfig's entries of this name look like those that a lab writes."""
    servers = {
        entry.get("name"): (entry.get("cluster") or {}).get("server") for entry in document.get("clusters") or ()
    }
    return str(servers.get(name)).startswith(f"https://{LOCALHOST}:") and f"{name}-admin" in _names(document, "users")
