"""The TLS settings for requests to a cluster's REST port."""

from __future__ import annotations

import ssl

from steersman import _trust
from steersman._contexts import Trust
from steersman.config import ClusterConfig


def tls_context(cluster: ClusterConfig) -> ssl.SSLContext:
    """Return settings that verify the server as the configuration says, with its client certificate. Raises OSError."""
    login = cluster.login
    if login is not None and login.trust is Trust.NOTHING:
        tls = _trust.unverified_context(login.server_name)
    else:
        tls = _trust.context(cluster.ca, login.server_name if login else "")
    if cluster.certificate is not None:
        tls.load_cert_chain(cluster.certificate, cluster.key, password="")  # never prompt
    return tls
