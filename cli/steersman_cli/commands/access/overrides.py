"""Replaces parts of a session's connection, for kubectl's flags such as --server and for Helm's variables.

The result is a private kubeconfig, so that the session's child processes use the same connection.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

import click
import yaml

from steersman import config as configuration
from steersman import kubeconfig
from steersman._contexts import current_context, kubectl_files
from steersman.document import Document
from steersman_cli.framework.session import Session
from steersman_cli.packages.process import private_file


class Overrides(NamedTuple):
    """The settings to replace, with the names of kubectl's flags. An empty one keeps the configured value."""

    server: str = ""
    tls_server_name: str = ""
    certificate_authority: str = ""
    insecure_skip_tls_verify: bool = False
    token: str = ""
    client_certificate: str = ""
    client_key: str = ""


def override_connection(session: Session, overrides: Overrides, source: str) -> configuration.ClusterConfig:
    """Change the session's connection until the command ends, and return it. Raises ConfigError that names `source`."""
    try:
        if any(overrides):
            session.config = _until_exit(_overridden(_configured(session, overrides), overrides))
            session.cluster = ""
        return configuration.load(session.config, session.cluster)
    except configuration.ConfigError as error:
        raise configuration.ConfigError(f"cannot apply {source}: {error}") from None


def as_kubectl(file: Path | None, context: str, **entries: str) -> Path:
    """Return the kubeconfigs that kubectl would use, with the `entries` that its flags name. Raises ConfigError."""
    files = file or Path(kubectl_files())
    exists = any(os.access(part, os.F_OK) for part in str(files).split(os.pathsep))
    if not exists and (account := configuration._of_service_account()):  # noqa: SLF001 - no public name
        files = _until_exit(kubeconfig.document(account))
    chosen = {kind: name for kind, name in entries.items() if name}
    return with_entries(files, context, **chosen) if chosen else files


def with_entries(files: Path, context: str, **entries: str) -> Path:
    """Return a list of kubeconfigs in which a context has another user or cluster. Raises ConfigError."""
    paths = [Path(part) for part in str(files).split(os.pathsep) if part]
    documents = [kubeconfig.read(path) for path in paths]
    name = context or current_context(documents)
    for document in documents:
        for entry in document.get("contexts") or ():
            if entry.get("name") == name:
                changed = {"name": name, "context": (entry.get("context") or {}) | entries}
                first = _until_exit({"apiVersion": "v1", "kind": "Config", "contexts": [changed]})
                return Path(f"{first}{os.pathsep}{files}")  # the first file that defines a context wins
    raise configuration.ConfigError(f'cannot apply --{", --".join(entries)}: {files} has no context "{name}"')


def _until_exit(document: Document) -> Path:
    """Write a private kubeconfig that lasts until the command ends."""
    return Path(click.get_current_context().with_resource(private_file(yaml.safe_dump(document))))


def _overridden(document: Document, overrides: Overrides) -> Document:
    _override_cluster(document["clusters"][0]["cluster"], overrides)
    if credentials := _credentials(
        overrides
    ):  # kubectl keeps a client certificate, and the server then ignores a token
        user = document["users"][0]
        impersonation = {key: value for key, value in user["user"].items() if key.partition("-")[0] == "as"}
        user["user"] = impersonation | credentials
    return document


def _configured(session: Session, overrides: Overrides) -> Document:
    """Return the session's cluster as a kubeconfig. None is needed if the overrides describe a whole connection."""
    is_whole = overrides.server and _credentials(overrides)  # then KUBECONFIG leaves nothing to choose
    path = session.config or (configuration.default_path() if is_whole else None)
    try:
        return kubeconfig.document(configuration.load(path, session.cluster))
    except configuration.ConfigError:
        if session.config not in (None, Path(kubectl_files())) or session.cluster or not is_whole:
            raise
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "default", "cluster": {}}],
        "users": [{"name": "default", "user": {}}],
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
        "current-context": "default",
    }


def _override_cluster(cluster: Document, overrides: Overrides) -> None:
    if overrides.server:
        cluster["server"] = overrides.server
    if overrides.tls_server_name:
        cluster["tls-server-name"] = overrides.tls_server_name
    if overrides.certificate_authority or overrides.insecure_skip_tls_verify:
        cluster.pop("certificate-authority-data", None)
        cluster["insecure-skip-tls-verify"] = overrides.insecure_skip_tls_verify
    if overrides.certificate_authority:
        cluster["certificate-authority"] = str(Path(overrides.certificate_authority).absolute())


def _credentials(overrides: Overrides) -> Document:
    files = {"client-certificate": overrides.client_certificate, "client-key": overrides.client_key}
    credentials = {key: str(Path(path).absolute()) for key, path in files.items() if path}
    return credentials | ({"token": overrides.token} if overrides.token else {})
