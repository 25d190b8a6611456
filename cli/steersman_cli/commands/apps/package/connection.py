"""Finds Helm, and configures it with the command's cluster, namespace and user."""

from __future__ import annotations

from collections.abc import Sequence

import yaml

from steersman import config as configuration
from steersman import kubeconfig
from steersman_cli.commands.apps.package import environment
from steersman_cli.framework.session import Session
from steersman_cli.packages import program
from steersman_cli.packages.helm import Helm
from steersman_cli.packages.process import HelmProcess

CLUSTER_COMMANDS = ("install", "upgrade", "rollback", "uninstall", "test", "list", "history", "status", "get")


def connect(session: Session, *, needs_cluster: bool = True) -> Helm:
    """Return the installed Helm, or else download it. Raises ChartError."""
    target = _target(session, needs_cluster=needs_cluster)
    return Helm(HelmProcess(program.find() or program.download(), *target))


def pass_through(session: Session, words: Sequence[str]) -> None:
    """Run `helm` with an unchanged command line and its own output. Raises ChartError."""
    connect(session, needs_cluster=words[0] in CLUSTER_COMMANDS).pass_through(words)


def _target(session: Session, *, needs_cluster: bool) -> tuple[str, str]:
    """Return the namespace, and the content of a kubeconfig."""
    try:
        environment.apply_cluster(session)
        cluster = configuration.load(session.config, session.cluster)
        document = kubeconfig.document(cluster)
    except configuration.ConfigError:
        if needs_cluster:
            raise
        environment.apply_namespace(session, "default")
        return session.namespace, ""
    environment.apply_namespace(session, cluster.namespace)
    if session.acting:
        acting = dict(session.acting)
        document["users"][0]["user"] = {
            **document["users"][0]["user"],
            "as": acting.get("impersonate-user", ""),
            "as-uid": acting.get("impersonate-uid", ""),
            "as-groups": [value for key, value in session.acting if key == "impersonate-group"],
        }
    return session.namespace, yaml.safe_dump(document)
