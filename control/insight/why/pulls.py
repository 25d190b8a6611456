"""Explains image pulls that failed for reasons other than the image's name or its credentials."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from control.insight.why.fixes import Reason, advise
from steersman_common.images.errors import Cause, cause_in
from steersman_common.images.reference import ImageNameError, parse

OLD_UNREACHABLE: Final = "Cannot connect to host"  # what agents of earlier versions report


def pull_advice(message: str, image: str, node: str, hint: str = "", namespace: str = "") -> Reason | None:
    """The cause and the remedy for a node's error message, or None if the message names no known cause.

    `hint` suggests a similar name.
    """
    try:
        registry = parse(image).domain
    except ImageNameError:
        return None
    hosts = f"/etc/containerd/certs.d/{registry}"
    copy = advise("", "steer image pull {}", image, namespace=namespace)
    match Cause.UNREACHABLE if OLD_UNREACHABLE in message else cause_in(message):
        case Cause.OFFLINE:
            return (
                f"the lab is offline, and the cluster has no image {image}{hint}",
                replace(copy, text="load the image from a file with `steer image load`, or copy it into the cluster"),
            )
        case Cause.CLUSTER:
            return (
                f"node {node} gets no response from the cluster's built-in registry, which is tried before {registry}",
                advise("check the members, and that nodes can reach their HTTPS port (6443)", "steer cluster status"),
            )
        case Cause.PROXY:
            return (
                f"node {node} can't reach {registry} through its HTTP proxy",
                "check HTTPS_PROXY, with its username and password, and NO_PROXY in the node agent's environment",
            )
        case Cause.DNS:
            return (
                f"node {node} can't resolve a host name that it needs for image {image}",
                replace(
                    copy,
                    text="check the registry's name, the node's DNS servers and its HTTPS_PROXY, or copy the image",
                ),
            )
        case Cause.UNKNOWN_CA:
            return (
                f"node {node} does not trust the CA that signed the certificate of {registry}",
                (
                    f"put the CA of the registry, or of a proxy that inspects TLS, into {hosts}/ca.crt on the node"
                    " or into its system CA store"
                ),
            )
        case Cause.PLAIN_HTTP:
            return (
                f"{registry} serves plain HTTP, and node {node} expects HTTPS",
                f'write server = "http://{registry}" into {hosts}/hosts.toml on the node, or give the registry a certificate',
            )
        case Cause.TLS:
            return (
                f"the TLS handshake of node {node} with {registry} fails",
                (
                    "check the names and dates in the registry's certificate, the node's clock, and whether the registry"
                    " requires a client certificate"
                ),
            )
        case Cause.UNREACHABLE:
            return (
                f"node {node} can't reach the registry of {image}",
                replace(
                    copy,
                    text="check the registry's name and port and the node's network and firewall, set HTTPS_PROXY if it needs"
                    " a proxy, or copy the image",
                ),
            )
        case Cause.RATE_LIMIT:
            return (
                f"the pull rate limit of {registry} is reached",
                (
                    "wait (the node keeps retrying), or log in for a higher limit: add a docker-registry Secret to"
                    " imagePullSecrets (in a lab, `docker login` is enough)"
                ),
            )
        case Cause.PLATFORM:
            return message, f"use an image for the platform of node {node}, or select nodes by kubernetes.io/arch"
    return None
