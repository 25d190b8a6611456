"""A cluster's address and credentials for requests to its REST port."""

from __future__ import annotations

import socket
import ssl
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from steersman import _https, _validity
from steersman._tokens import LoginError
from steersman.config import ClusterConfig, ConfigError
from steersman.kubeconfig import server_of

CONNECT_S: Final = 2.0


def reachable_server(cluster: ClusterConfig) -> str:
    """The URL of the REST port, on another member if the configured one accepts no connection.

    A URL that is not a member's, such as a load balancer's, is never replaced.
    """
    configured = server_of(cluster)
    hosts = [member.rpartition(":")[0] for member in cluster.members]
    port = urlsplit(configured).port
    urls = dict.fromkeys(f"https://{host}:{port}" for host in hosts)
    if configured not in urls or len(urls) == 1:
        return configured
    for url in dict.fromkeys((configured, *urls)):
        with suppress(OSError), socket.create_connection((urlsplit(url).hostname, port), CONNECT_S):
            return url
    return configured


def tls_context(cluster: ClusterConfig) -> ssl.SSLContext:
    """TLS settings with the cluster's CA and the client certificate, if there is one. Raises ConfigError."""
    _validity.check_not_expired(cluster.certificate)
    try:
        return _https.tls_context(cluster)
    except OSError as error:
        raise ConfigError(f"the certificates of cluster {cluster.name} cannot be used: {error}") from None


def token_of(cluster: ClusterConfig) -> str:
    """The current bearer token, or "" if the cluster uses none. May run an exec plug-in. Raises ConfigError."""
    if cluster.login is None or cluster.login.tokens is None:
        return ""
    try:
        return cluster.login.tokens.current().token
    except LoginError as error:
        raise ConfigError(str(error)) from None


def token_header(cluster: ClusterConfig) -> dict[str, str]:
    """The Authorization header, if the cluster uses a token. Raises ConfigError."""
    token = token_of(cluster)
    return {"Authorization": f"Bearer {token}"} if token else {}
