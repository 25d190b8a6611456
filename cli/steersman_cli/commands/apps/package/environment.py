"""Applies Helm's variables for the namespace, cluster and user. As with Helm, a flag overrides its variable.

They are applied to the session, and hidden from Helm. The requests that `steer` makes itself, as for a rollback's volumes,
then go where Helm's go.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import click
import yaml

from steersman import config as configuration
from steersman import kubeconfig
from steersman.document import Document
from steersman_cli.framework.session import Session
from steersman_cli.packages.process import private_file

SERVER: Final = "HELM_KUBEAPISERVER"
CA_FILE: Final = "HELM_KUBECAFILE"
TOKEN: Final = "HELM_KUBETOKEN"  # noqa: S105 - a variable's name
SERVER_NAME: Final = "HELM_KUBETLS_SERVER_NAME"
INSECURE: Final = "HELM_KUBEINSECURE_SKIP_TLS_VERIFY"
GO_TRUE: Final = ("1", "t", "T", "true", "True", "TRUE")


def apply_namespace(session: Session) -> None:
    session.namespace = session.namespace or os.environ.get("HELM_NAMESPACE", "")


def apply_cluster(session: Session) -> None:
    """Select the cluster and the user. Raises ConfigError."""
    if os.environ.get(INSECURE) in GO_TRUE:
        raise configuration.ConfigError(f"{INSECURE} is not supported: unset it, and set {CA_FILE} to the cluster's CA")
    if (context := os.environ.get("HELM_KUBECONTEXT")) and not session.cluster:
        session.config = session.config or Path(os.environ.get("KUBECONFIG") or Path.home() / ".kube" / "config")
        session.cluster = context
        _check(session, "HELM_KUBECONTEXT")
    _impersonate(session)
    if overrides := [name for name in (SERVER, CA_FILE, TOKEN, SERVER_NAME) if os.environ.get(name)]:
        content = yaml.safe_dump(_overridden(_configured(session)))
        session.config = Path(click.get_current_context().with_resource(private_file(content)))
        session.cluster = ""
        _check(session, ", ".join(overrides))


def _check(session: Session, variables: str) -> None:
    try:
        configuration.load(session.config, session.cluster)
    except configuration.ConfigError as error:
        raise configuration.ConfigError(f"cannot apply {variables}: {error}") from None


def _impersonate(session: Session) -> None:
    given = dict(session.acting)
    if (user := os.environ.get("HELM_KUBEASUSER")) and "impersonate-user" not in given:
        session.acting += (("impersonate-user", user),)
    if "impersonate-group" not in given:
        groups = os.environ.get("HELM_KUBEASGROUPS", "").split(",")
        session.acting += tuple(("impersonate-group", group) for group in groups if group)


def _configured(session: Session) -> Document:
    """Return the session's cluster as a kubeconfig. None is needed if the variables describe a whole connection."""
    try:
        return kubeconfig.document(configuration.load(session.config, session.cluster))
    except configuration.ConfigError:
        if session.config or session.cluster or not all(os.environ.get(name) for name in (SERVER, CA_FILE, TOKEN)):
            raise
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "helm", "cluster": {}}],
        "users": [{"name": "helm", "user": {}}],
        "contexts": [{"name": "helm", "context": {"cluster": "helm", "user": "helm"}}],
        "current-context": "helm",
    }


def _overridden(document: Document) -> Document:
    cluster = document["clusters"][0]["cluster"]
    if server := os.environ.get(SERVER):
        cluster["server"] = server
    if server_name := os.environ.get(SERVER_NAME):
        cluster["tls-server-name"] = server_name
    if ca_file := os.environ.get(CA_FILE):
        cluster.pop("certificate-authority-data", None)
        cluster["certificate-authority"] = str(Path(ca_file).absolute())
    if token := os.environ.get(TOKEN):  # Helm keeps a client certificate, and the server then ignores the token
        document["users"][0]["user"] = {"token": token}
    return document
