"""Handles the requests of the kubelet API. Access is checked first, so a client learns nothing without permission."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from typing import Final

from cryptography import x509

from steersman_common.transport import httpserver
from steersman_common.transport.httpserver import NOT_FOUND, PLAIN, Request, Response
from steersman_common.volumes import failover
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_node.agent.parts import Parts
from steersman_node.kubeletapi.access import AccessControl
from steersman_node.kubeletapi.certificate import ServingCertificate
from steersman_node.metrics.pages import PUBLIC, Pages
from steersman_node.runtime.images import peers
from steersman_node.runtime.images.sharing import Sharing
from steersman_node.volumes.failover.sender import Sender

PATHS: Final = PUBLIC | {"pods", "configz"}
READ_ONLY: Final = Response(
    405, PLAIN, b"This kubelet API is read-only. Use the API server for exec, attach and port forwarding.\n"
)


async def run(
    listener: socket.socket, parts: Parts, cluster_ca: Callable[[], bytes], images: Sharing | None = None
) -> None:
    """Serve the API and keep its certificate valid, until cancelled."""

    def warn(message: str) -> None:
        problem = certificate.problem
        parts.events.lasting("ServingCertificateNotIssued", message, lambda: certificate.problem == problem)

    host, port = listener.getsockname()[:2]

    def offer_images() -> None:
        if images is not None and (ip_address(host).is_unspecified or host == parts.config.address):
            parts.image_tracker.serve_at(port, images.content_keys)

    certificate: ServingCertificate = ServingCertificate(
        parts.config.name, cluster_ca, parts.leader.serving_certificate, warn, parts.control.cluster_clock, offer_images
    )
    access = AccessControl(parts.leader.kubelet_access, parts.clock)
    async with asyncio.TaskGroup() as group:
        group.create_task(certificate.run(parts.control))
        await httpserver.serve(
            listener, partial(_handle, access, parts.pages, images, parts.failover_sender), certificate.context
        )


def _node_of(certificate: bytes) -> str:
    """Return the node that a verified client certificate names, or "" without one."""
    if not certificate:
        return ""
    names = x509.load_der_x509_certificate(certificate).subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    name = str(names[0].value) if names else ""
    return name.removeprefix(NODE_USER_PREFIX) if name.startswith(NODE_USER_PREFIX) else ""


async def _handle(
    access: AccessControl, pages: Pages, images: Sharing | None, volumes: Sender, request: Request
) -> Response:
    if (refusal := await access.refusal(request)) is not None:
        return refusal
    if request.method not in ("GET", "HEAD"):
        return READ_ONLY
    if request.path == peers.PATH and images is not None:
        return await images.serve(request.query)
    if request.path == failover.PATH:
        return await volumes.serve(_node_of(request.certificate), request.query)
    return await pages.page(request.path, request.query) if request.path in PATHS else NOT_FOUND
