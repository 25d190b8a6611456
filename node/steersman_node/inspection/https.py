"""Checks with a TLS handshake whether the node's proxy has loaded a host's certificate. No request is sent."""

from __future__ import annotations

import asyncio
import ssl

from cryptography import x509

from steersman_common.nodes.inspections import CONNECT_TIMEOUT_S, DEFAULT_PORTS, CheckHttps, Url
from steersman_common.transport import networkerrors
from steersman_node.envoy.manager import EnvoyManager
from steersman_node.envoy.secrets import pair_of
from steersman_node.inspection import proxy
from steersman_node.inspection.requests import PROXY_ADDRESS
from steersman_node.state.assignments import Assignments


async def delay(question: CheckHttps, assignments: Assignments, envoy: EnvoyManager) -> str:
    """Return what the proxy still lacks for a host, or ""."""
    if envoy.is_excluded:
        return ""
    url = Url("https", question.host, DEFAULT_PORTS["https"])
    port = next(iter(proxy.ports_for(url, "", envoy)), None)
    if port is None:
        return "its proxy has not received the host"
    problem, _ = await proxy.port_problem(port.number, envoy, name_programs=False)
    if problem:
        return problem
    secret = assignments.objects["Secret"].get(question.secret)
    if question.secret and secret is None:
        return "its proxy has not received the certificate"
    if proxy.obstacle(port, url):
        return ""
    try:
        presented = await _presented_certificate(url.host, port.number)
    except OSError as error:
        return f"its proxy accepts no TLS connection: {networkerrors.describe(error)}"
    pair = await asyncio.to_thread(pair_of, secret)
    if pair is not None and presented != x509.load_pem_x509_certificates(pair.chain)[0]:
        return "its proxy presents another certificate"
    return ""


async def _presented_certificate(host: str, port: int) -> x509.Certificate:
    """Raises OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # the caller compares it with the Secret's
    async with asyncio.timeout(CONNECT_TIMEOUT_S):
        _, writer = await asyncio.open_connection(PROXY_ADDRESS, port, ssl=context, server_hostname=host)
    try:
        return x509.load_der_x509_certificate(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))
    finally:
        writer.close()
