"""Applies Helm's variables for the namespace, cluster and user. As with Helm, a flag overrides its variable.

They are applied to the session, and hidden from Helm. The requests that `steer` makes itself, as for a rollback's volumes,
then go where Helm's go. Releases up to 0.6.0 ignored them, so a variable that changes the target causes a warning.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from steersman import config as configuration
from steersman import kubeconfig
from steersman._contexts import kubectl_files
from steersman_cli.commands.access.overrides import Overrides, override_connection
from steersman_cli.framework.output import print_warnings
from steersman_cli.framework.session import Session

CONTEXT: Final = "HELM_KUBECONTEXT"
SERVER: Final = "HELM_KUBEAPISERVER"
CA_FILE: Final = "HELM_KUBECAFILE"
TOKEN: Final = "HELM_KUBETOKEN"  # noqa: S105 - a variable's name
SERVER_NAME: Final = "HELM_KUBETLS_SERVER_NAME"
CONNECTION: Final = (SERVER, CA_FILE, TOKEN, SERVER_NAME)
INSECURE: Final = "HELM_KUBEINSECURE_SKIP_TLS_VERIFY"
GO_TRUE: Final = ("1", "t", "T", "true", "True", "TRUE")


def apply_namespace(session: Session, configured: str) -> None:
    """Select the namespace. `configured` is the default of the session's cluster."""
    if session.namespace:
        return
    session.namespace = os.environ.get("HELM_NAMESPACE") or configured
    if session.namespace != configured:
        print_warnings([f"using namespace {session.namespace} from HELM_NAMESPACE instead of {configured}"])


def apply_cluster(session: Session) -> None:
    """Select the cluster and the user. Raises ConfigError."""
    variables = _without_overridden(session, [name for name in (CONTEXT, *CONNECTION) if os.environ.get(name)])
    if os.environ.get(INSECURE) in GO_TRUE:
        raise configuration.ConfigError(f"{INSECURE} is not supported: unset it, and set {CA_FILE} to the cluster's CA")
    _impersonate(session)
    if not variables:
        return
    names = ", ".join(variables)
    if CONTEXT in variables:
        session.config = session.config or Path(kubectl_files())
        session.cluster = os.environ[CONTEXT]
    overrides = Overrides(
        server=os.environ.get(SERVER, ""),
        tls_server_name=os.environ.get(SERVER_NAME, ""),
        certificate_authority=os.environ.get(CA_FILE, ""),
        token=os.environ.get(TOKEN, ""),
    )
    is_overridden = any(name in CONNECTION for name in variables)
    server = kubeconfig.server_of(override_connection(session, overrides if is_overridden else Overrides(), names))
    print_warnings([f"using the cluster at {server} with the settings of {names}"])


def _without_overridden(session: Session, variables: list[str]) -> list[str]:
    """Drop the variables that name another cluster than a flag does, and the credentials for that cluster."""
    overridden = {CONTEXT} if session.cluster else set()
    if session.has_connection_flags:
        overridden.update((CONTEXT, *CONNECTION))
    if SERVER in variables and (session.cluster or session.config):
        overridden.update(CONNECTION)
    if ignored := [name for name in variables if name in overridden]:
        print_warnings([f"ignoring {', '.join(ignored)}, because a flag selects the cluster"])
    return [name for name in variables if name not in overridden]


def _impersonate(session: Session) -> None:
    """Act as the variables' user and groups, unless a flag names the user."""
    given = dict(session.acting)
    if "impersonate-user" in given:
        return
    if user := os.environ.get("HELM_KUBEASUSER"):
        session.acting += (("impersonate-user", user),)
        print_warnings([f"acting as {user} from HELM_KUBEASUSER"])
    if "impersonate-group" not in given:
        groups = os.environ.get("HELM_KUBEASGROUPS", "").split(",")
        session.acting += tuple(("impersonate-group", group) for group in groups if group)
