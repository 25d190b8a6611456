"""Whether an image comes from the cluster's registry or from the public one."""

import asyncio
from contextlib import closing

import pytest

from steersman.clock import SystemClock, SystemEntropy
from steersman_common.images import client
from steersman_common.images.manifests import STAND_IN
from steersman_control.insight.why.observe.pods.pulls import pull_advice
from steersman_lab.images import ARCHITECTURE
from steersman_node.runtime.images import clusterimages, pull
from steersman_node.runtime.images.reference import parse
from steersman_node.runtime.interface import ERR_IMAGE_NEVER_PULL, ClusterRegistryUnavailable, RuntimeFailure
from tests.integration.registries import Certificates, MockRegistry, index_of, noisy_image

REAL, OWN = noisy_image("real", 10), noisy_image("own", 10)
SUBSTITUTE = noisy_image("substitute", 10, annotations={STAND_IN: "true"})
CLOSED_PORT = "127.0.0.1:1"


class Registries:
    """The public registry and two members of a cluster, as one node sees them."""

    def __init__(self, bench, certificates, public, members):
        self.bench, self.certificates, self.public, self.members = bench, certificates, public, members
        self.name = public.add("1", REAL)

    async def node(self, **settings):
        await self.bench.again(**settings)
        runtime = self.bench.runtime
        await runtime.start()
        runtime.use_cluster_images(lambda: [member.address for member in self.members], self.certificates.client)
        return runtime

    def load(self, *content):
        for member in self.members:
            member.add("1", *content)

    def disconnect(self):
        def hang_up(exchange):
            exchange.close_connection = True
            return True

        self.public.habit = hang_up


@pytest.fixture
def registries(bench, tmp_path):
    certificates = Certificates(tmp_path)
    tls = certificates.server()
    with MockRegistry() as public, MockRegistry(tls) as first, MockRegistry(tls) as second:
        yield Registries(bench, certificates, public, [first, second])


async def test_an_image_in_the_cluster_hides_the_public_one_even_if_the_node_has_that(registries):
    node, name = await registries.node(), registries.name
    assert (await node.pull(name)).digest == REAL.digest
    assert not await node.is_outdated(name)
    registries.load(OWN)
    assert await node.is_outdated(name)
    assert (await node.pull(name)).digest == OWN.digest
    assert not await node.is_outdated(name)


@pytest.mark.release
@pytest.mark.parametrize("status", [None, 403, 503], ids=["silence", "403", "503"])
async def test_only_not_found_leads_to_the_public_registry(registries, monkeypatch, status):
    monkeypatch.setattr(clusterimages, "FIND_S", 0.2)
    for member in registries.members:
        member.habit = lambda exchange: exchange.reply(status) if status else exchange.server.stopping.wait()
    with pytest.raises(ClusterRegistryUnavailable) as caught:
        await (await registries.node()).pull(registries.name)
    assert registries.public.requests == []
    assert "steer cluster status" in pull_advice(caught.value.cause, registries.name, "node-1")[1].command


@pytest.mark.release
async def test_one_silent_member_does_not_fail_a_pull(registries, monkeypatch):
    monkeypatch.setattr(clusterimages, "NEXT_MEMBER_S", 0.01)
    registries.load(OWN)
    first_asked = []

    def first_is_silent(exchange):
        first_asked.append(exchange.server)
        return exchange.server is first_asked[0] and exchange.server.stopping.wait()

    for member in registries.members:
        member.habit = first_is_silent
    assert (await (await registries.node()).pull(registries.name)).digest == OWN.digest


@pytest.mark.release
async def test_the_policy_never_reads_only_the_clusters_registry(registries):
    node = await registries.node()
    with pytest.raises(RuntimeFailure) as caught:
        await node.pull(registries.name, cluster_only=True)
    assert caught.value.reason == ERR_IMAGE_NEVER_PULL
    registries.load(OWN)
    assert (await node.pull(registries.name, cluster_only=True)).digest == OWN.digest
    assert registries.public.requests == []


@pytest.mark.release
async def test_a_platform_that_the_cluster_lacks_is_pulled_by_digest_but_not_by_tag(registries):
    index = index_of((OWN.manifest, "linux/s390x"), (REAL.manifest, f"linux/{ARCHITECTURE}"))
    registries.load(index, OWN)
    registries.public.add("1", index, REAL)
    node = await registries.node()
    with pytest.raises(RuntimeFailure, match="has only its other platforms") as caught:
        await node.pull(registries.name)
    assert f"linux/{ARCHITECTURE}" in str(caught.value)
    assert "platform" in str(pull_advice(caught.value.cause, registries.name, "node-1")[0])
    assert (await node.pull(f"{registries.name}@{index.digest}")).id == REAL.config.digest


@pytest.mark.release
async def test_a_stand_in_is_used_only_while_the_real_image_is_out_of_reach(registries, monkeypatch):
    monkeypatch.setattr(pull, "UNREACHABLE_S", 0.0)
    registries.load(SUBSTITUTE)
    registries.disconnect()
    node, name = await registries.node(), registries.name
    image = await node.pull(name)
    assert image.digest == SUBSTITUTE.digest
    assert "stand-in" in image.warning
    assert "cannot reach" in image.warning
    assert len(registries.public.requests) == 1, "no retries"

    registries.public.habit = lambda _exchange: False
    node = await registries.node()
    assert await node.is_outdated(name)
    image = await node.pull(name)
    assert (image.digest, image.warning) == (REAL.digest, "")
    assert not await node.is_outdated(name)

    registries.disconnect()
    image = await node.pull(name)
    assert image.digest == REAL.digest
    assert "pulled earlier" in image.warning


async def test_a_refusal_of_the_public_registry_is_not_covered_by_the_stand_in(registries):
    registries.load(SUBSTITUTE)
    registries.public.habit = lambda exchange: exchange.refuse(429, "TOOMANYREQUESTS", {"Retry-After": 3600})
    with pytest.raises(RuntimeFailure, match="HTTP 429") as caught:
        await (await registries.node()).pull(registries.name)
    assert "rate limit" in str(pull_advice(caught.value.cause, registries.name, "node-1")[0])


@pytest.mark.release
async def test_an_offline_node_uses_stand_ins_at_once_and_blocks_nothing(registries, monkeypatch):
    monkeypatch.setattr(client, "BACKOFF_S", (0.001,) * len(client.BACKOFF_S))
    node = await registries.node(offline=True)
    assert (await node.pull(registries.public.add("2", REAL))).digest == REAL.digest
    registries.public.requests.clear()
    registries.load(SUBSTITUTE)
    image = await node.pull(registries.name)
    assert (image.digest, image.warning, registries.public.requests) == (SUBSTITUTE.digest, "", [])
    assert not await node.is_outdated(registries.name)

    name = f"{CLOSED_PORT}/app:3"
    with pytest.raises(RuntimeFailure, match=f"the lab is offline.*`steer image pull {name}`") as caught:
        await node.pull(name)
    assert f"steer image pull {name}" in pull_advice(caught.value.cause, name, "node-1")[1].command


@pytest.mark.release
async def test_lookups_share_a_connection_until_the_certificate_changes(registries):
    node, member, clients = await registries.node(), registries.members[0], []
    contexts = [registries.certificates.client()]
    node.use_cluster_images(lambda: [member.address], lambda: contexts[-1])
    await node.pull(registries.name)
    member.habit = lambda exchange: clients.append(exchange.client_address)

    for _ in range(3):
        assert not await node.is_outdated(registries.name)
    assert (len(clients), len(set(clients))) == (3, 1)

    contexts.append(registries.certificates.client())
    registries.load(OWN)
    assert await node.is_outdated(registries.name)
    assert len(set(clients)) == 2


async def test_concurrent_lookups_keep_their_connections(registries):
    member, context, clients = registries.members[0], registries.certificates.client(), set()
    member.habit = lambda exchange: clients.add(exchange.client_address)
    images = clusterimages.ClusterImages(lambda: [member.address], lambda: context, SystemClock(), SystemEntropy())
    with closing(images):
        for _ in range(3):
            assert await asyncio.gather(images.find(parse("web:1")), images.find(parse("db:1"))) == [None, None]
    assert len(clients) == 2
