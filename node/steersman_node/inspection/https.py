"""Checks with a TLS handshake whether the node's proxy has loaded a host's certificate. No request is sent."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from cryptography import x509

from steersman._trust import unverified_context
from steersman.types import Secret
from steersman.types.proxy import ProxyHost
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
    if port is None or not any(host.name == url.host for host in assignments.objects[ProxyHost.KIND].values()):
        return "its proxy has not received the host"
    problem, _ = await proxy.port_problem(port.number, assignments, envoy, name_programs=False)
    if problem:
        return problem
    secrets = list(filter(None, map(assignments.secrets.get, question.secrets)))
    if question.secrets and not secrets:
        return "its proxy has not received the certificate"
    certificates = await asyncio.to_thread(_certificates, secrets)
    if secrets and not certificates:
        return "the host's Secret has no usable certificate and key"
    try:
        presented = await _presented_certificate(url.host, port.number)
    except OSError as error:
        return f"its proxy accepts no TLS connection: {networkerrors.describe(error)}"
    if certificates and presented not in certificates:
        return "its proxy does not present the certificate of the host's Secret"
    return ""


def _certificates(secrets: Iterable[Secret]) -> list[x509.Certificate]:
    return [x509.load_pem_x509_certificates(pair.chain)[0] for pair in filter(None, map(pair_of, secrets))]


async def _presented_certificate(host: str, port: int) -> x509.Certificate:
    """Raises OSError."""
    async with asyncio.timeout(CONNECT_TIMEOUT_S):
        _, writer = await asyncio.open_connection(PROXY_ADDRESS, port, ssl=unverified_context(), server_hostname=host)
    try:
        return x509.load_der_x509_certificate(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))
    finally:
        writer.close()
