"""The pods of an internal Compose network reach neither their node nor, through its DNS server, outside names."""

import socket

import pytest
from dnslib import RCODE, DNSRecord

from steersman.types.networking import NetworkPolicy
from steersman_common.network.networkpolicies import INTERNAL_NETWORK
from steersman_net.kernel.mesh import DSCP, INBOUND, OUTBOUND
from tests.integration.net.packets import answering
from tests.integration.net.policies import PolicedPods
from tests.support.patience import PATIENCE_S, until

DNS_IP = "10.96.0.10"


@pytest.fixture
def cluster(world):
    cluster = PolicedPods(world)
    metadata = {"name": "internal", "namespace": "default", "annotations": {INTERNAL_NETWORK: "true"}}
    spec = {"podSelector": {"matchLabels": {"app": "db"}}, "policyTypes": ["Egress"]}
    cluster.policies["default/internal"] = NetworkPolicy.from_dict({"metadata": metadata, "spec": spec})
    return cluster


@pytest.mark.sample(1)
@pytest.mark.parametrize("ip_family", ["ipv4", "dual"])
async def test_an_internal_pod_cannot_connect_to_its_node(cluster, world, ip_family):
    host = world.hosts[0]
    db = await cluster.pod("db", host)
    web = await cluster.pod("web", host)
    async with answering(world, host.netns, 8080, "node"), answering(world, db.netns, 8080, "db"):
        assert await cluster.reaches(web, host.addresses[-1])
        assert not await cluster.reaches(db, host.addresses[-1])
        assert await cluster.reaches(host, db.address), "its node probes it"
        del cluster.policies["default/internal"]
        await cluster.sync()
        assert await cluster.reaches(db, host.addresses[-1])


@pytest.mark.release
async def test_an_internal_pod_reaches_the_meshs_proxy_only_through_its_redirects(cluster, world):
    """The proxy connects from the client's namespace, so policies still decide what the pod reaches."""

    def as_its_proxy():
        with socket.socket() as channel:
            channel.setsockopt(socket.SOL_IP, socket.IP_TOS, DSCP << 2)
            channel.settimeout(PATIENCE_S)
            channel.connect((web.address, 8080))
            return channel.recv(2)

    host = world.hosts[0]
    db = await cluster.pod("db", host)
    web = await cluster.pod("web", host)
    world.service("web", cluster.service_ip, 80, [web], 8080)
    cluster.mesh["default/web"] = "enabled"
    await cluster.policy("to-pods", egress=[{"to": [{"podSelector": {}}]}], policyTypes=["Egress"])
    async with answering(world, host.netns, OUTBOUND, "out"), answering(world, host.netns, INBOUND, "in"):
        assert await cluster.reaches(db, cluster.service_ip, 80)
        assert await world.in_netns(db.netns, as_its_proxy) == b"in"
        for port in (OUTBOUND, INBOUND):
            assert await cluster.reaches(web, host.addresses[0], port)
            assert not await cluster.reaches(db, host.addresses[0], port)


@pytest.fixture
def dead_nameserver(bare_world, tmp_path):
    """A query that the first host forwards gets SERVFAIL. Name this fixture before `world`."""
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    host = bare_world.hosts[0]
    host.network = host.make_network(resolv_conf=str(tmp_path / "resolv.conf"))


@pytest.mark.release
@pytest.mark.dns(1)
async def test_an_internal_pod_resolves_only_the_clusters_names(dead_nameserver, cluster, world):
    host = world.hosts[0]
    db = await cluster.pod("db", host)
    web = await cluster.pod("web", host)
    world.service("web", "10.96.0.27", 80, [web], 8080)
    await cluster.sync()

    async def code(pod, name, tcp=False):
        query = DNSRecord.question(name)
        reply = await world.in_netns(pod.netns, lambda: query.send(DNS_IP, tcp=tcp, timeout=PATIENCE_S))
        return RCODE[DNSRecord.parse(reply).header.rcode]

    async def is_denied():
        return await code(db, "example.test") == "NXDOMAIN"

    await until(is_denied, "the DNS server knows the pod")
    assert await code(db, "example.test", tcp=True) == "NXDOMAIN"
    assert await code(db, "web.default.svc.cluster.local") == "NOERROR"
    assert await code(web, "example.test") == "SERVFAIL"
