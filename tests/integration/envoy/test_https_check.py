"""The agent says that a host is served only when a visitor gets its certificate from the real Envoy."""

import asyncio
import datetime as dt
import socket

import aiohttp
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from msgspec.structs import replace

from steersman.types.proxy import PORTS, ClientSettings, ClientValidation, ProxyPorts
from steersman_common.nodes.inspections import CheckHttps
from steersman_node.envoy.secrets import Pair, self_signed
from steersman_node.inspection import https
from tests.integration.envoy.conftest import echo
from tests.support.patience import PATIENCE_S
from tests.unit.control.ingress.asking import ingress, rule

HOST = "a.example"
TLS = f"tls: [{{hosts: [{HOST}], secretName: cert}}]\n" + rule("/", host=HOST)


def serve(node, change=replace, **changes):
    """Envoy listens on a free port, which stands for 443."""
    node.serve(ingress(TLS))
    documents = node.assignments.objects[ProxyPorts.KIND]
    ports = tuple(replace(port, gateway_port=443) for port in documents[PORTS].ports if port.number == node.ports[443])
    documents[PORTS] = replace(documents[PORTS], ports=tuple(map(change, ports)), **changes)


async def delay(node, secrets=("default/cert",)):
    return await https.delay(CheckHttps(HOST, secrets), node.assignments, node.proxy)


async def wait_for(node, expected, secrets=("default/cert",)):
    async with asyncio.timeout(PATIENCE_S):
        while not expected(await delay(node, secrets)):
            await asyncio.sleep(0.001)


async def visit(node, session, pair):
    fingerprint = aiohttp.Fingerprint(x509.load_pem_x509_certificate(pair.chain).fingerprint(hashes.SHA256()))
    async with session.get(node.url(port=443), headers={"Host": HOST}, server_hostname=HOST, ssl=fingerprint) as answer:
        return answer.status


async def test_the_first_visit_after_the_answer_gets_the_certificate(node, session):
    node.service("web", await node.backend(echo))
    assert await delay(node) == "its proxy has not received the host"
    serve(node)
    await wait_for(node, lambda text: not text, secrets=())
    assert await delay(node) == "its proxy has not received the certificate"
    assert "not received the host" in await https.delay(CheckHttps("b.example"), node.assignments, node.proxy)
    node.certificate("cert", Pair(b"", b""))
    assert "no usable certificate" in await delay(node)
    for _ in range(5):
        pair = self_signed(dt.datetime.now(dt.UTC))
        node.certificate("cert", pair)
        await wait_for(node, lambda text: not text)
        assert await visit(node, session, pair) == 200


def behind_a_load_balancer(port):
    return replace(port, clients=ClientSettings(proxy_protocol=True, trusted=("192.0.2.0/24",)))


def with_client_certificates(port):
    return replace(port, chains=tuple(replace(chain, client_validation=ClientValidation(())) for chain in port.chains))


@pytest.mark.parametrize("change", [replace, behind_a_load_balancer, with_client_certificates])
async def test_a_certificate_that_only_the_agent_has_is_not_served(node, change):
    node.certificate("cert", self_signed(dt.datetime.now(dt.UTC)))
    serve(node, change)
    await wait_for(node, lambda text: not text)
    await node.stop()
    node.certificate("cert", self_signed(dt.datetime.now(dt.UTC)))
    assert await delay(node) == "its proxy does not present the certificate of the host's Secret"


@pytest.mark.release
async def test_a_port_that_another_program_has_is_not_served(node):
    with socket.create_server(("", node.ports[443])):
        serve(node)
        await wait_for(node, lambda text: "is in use by another program" in text)


async def test_an_excluded_node_is_not_waited_for(node):
    serve(node, excluded=("node-1",))
    assert await delay(node) == ""
