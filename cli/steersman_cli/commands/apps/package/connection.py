"""Gives Helm's library the cluster, the namespace and the user of a command."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import yaml

from steersman import config as configuration
from steersman import kubeconfig
from steersman_cli.framework.session import Session
from steersman_cli.packages import _library

if TYPE_CHECKING:
    import helm_python as helm


def config_of(session: Session) -> dict[str, Any]:
    """The arguments of the library's Config."""
    cluster = configuration.load(session.config, session.cluster)
    document = kubeconfig.document(cluster)
    if session.acting:
        acting = dict(session.acting)
        document["users"][0]["user"] = {
            **document["users"][0]["user"],
            "as": acting.get("impersonate-user", ""),
            "as-uid": acting.get("impersonate-uid", ""),
            "as-groups": [value for key, value in session.acting if key == "impersonate-group"],
        }
    return {
        "kubeconfig_content": yaml.safe_dump(document),
        "namespace": session.namespace or cluster.namespace,
        "storage_driver": os.environ.get("HELM_DRIVER"),
    }


@contextmanager
def opened_config(session: Session) -> Iterator[helm.Config]:
    """The library's Config, for reading releases. Raises ChartError."""
    with _library.errors() as library, library.Config(**config_of(session)) as opened:
        yield opened
