"""Explains a failed image pull, from the cause that the node gives in its event."""

from __future__ import annotations

from typing import Final

from control.insight.why.fixes import Reason, advise
from steersman_common.images.errors import Cause
from steersman_common.images.reference import ImageNameError, parse

LOG_IN: Final = "add a docker-registry Secret to imagePullSecrets (in a lab, `docker login` is enough)"
REASONS: Final = {
    Cause.OFFLINE: (
        "the lab is offline, and the cluster has no image {image}{hint}",
        "load the image from a file with `steer image load`, or copy it into the cluster",
    ),
    Cause.CLUSTER: (
        "node {node} gets no response from the cluster's built-in registry, which is tried before {registry}",
        "check the members, and that nodes can reach their HTTPS port (6443)",
    ),
    Cause.PROXY: (
        "node {node} can't reach {registry} through its HTTP proxy",
        "check HTTPS_PROXY, with its username and password, and NO_PROXY in the node agent's environment",
    ),
    Cause.DNS: (
        "node {node} can't resolve a host name that it needs for image {image}",
        "check the registry's name, the node's DNS servers and its HTTPS_PROXY, or copy the image",
    ),
    Cause.UNKNOWN_CA: (
        "node {node} does not trust the CA that signed the certificate of {registry}",
        "put the CA of the registry, or of a proxy that inspects TLS, into {hosts}/ca.crt on the node",
    ),
    Cause.PLAIN_HTTP: (
        "{registry} serves plain HTTP, and node {node} expects HTTPS",
        'write server = "http://{registry}" into {hosts}/hosts.toml on the node, or give the registry a certificate',
    ),
    Cause.TLS: (
        "the TLS handshake of node {node} with {registry} fails",
        "check the names and dates in its certificate, the node's clock, and whether it requires a client certificate",
    ),
    Cause.UNREACHABLE: (
        "node {node} can't reach the registry of {image}",
        "check the registry's name and port, and the node's network, firewall and HTTPS_PROXY, or copy the image",
    ),
    Cause.RATE_LIMIT: (
        "the pull rate limit of {registry} is reached",
        f"wait (the node keeps retrying), or log in for a higher limit: {LOG_IN}",
    ),
    Cause.PLATFORM: (
        "image {image} is not built for the platform of node {node}",
        "use an image for that platform, or select nodes by kubernetes.io/arch",
    ),
    Cause.DENIED: (
        "the registry denies access to image {image}: it is private, or does not exist{hint}",
        f"check its name; for a private image, {LOG_IN}",
    ),
}


def pull_advice(cause: Cause, image: str, node: str, hint: str = "", namespace: str = "") -> Reason | None:
    """Return the wording of a cause and its remedy, if there is one. `hint` suggests a similar name."""
    try:
        registry, templates = parse(image).domain, REASONS[cause]
    except (ImageNameError, KeyError):
        return None
    hosts = f"/etc/containerd/certs.d/{registry}"
    text, remedy = (
        text.format(image=image, node=node, hint=hint, registry=registry, hosts=hosts) for text in templates
    )
    if cause in (Cause.OFFLINE, Cause.DNS, Cause.UNREACHABLE):
        return text, advise(remedy, "steer image pull {}", image, namespace=namespace)
    return text, advise(remedy, "steer cluster status") if cause is Cause.CLUSTER else remedy
