"""Nodes download images from each other, with a real leader, real TLS and a containerd for each node."""

import asyncio
import math
import shutil
import ssl
import tempfile
import threading
from collections import Counter
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import aiohttp
import grpc.aio
import pytest

from steersman.types import Node
from steersman_common.images.platforms import Platform
from steersman_common.transport import httpserver
from steersman_common.wellknown import CONTROL_PLANE_LABEL
from steersman_control.api import kubeletaccess
from steersman_control.api.authentication.authenticator import Authenticator
from steersman_control.api.authorization import ClusterAuthorizer
from steersman_node.controlplane import imagetracker
from steersman_node.host import mounts
from steersman_node.kubeletapi import certificate, server
from steersman_node.runtime.client import Containerd
from steersman_node.runtime.images import peers, unpack
from steersman_node.runtime.images.imagecache import ImageCache
from steersman_node.runtime.images.pull import Images
from steersman_node.runtime.images.sources import PullSettings
from steersman_node.runtime.interface import ImageUser, PullSecret, RegistryAuth, RuntimeFailure
from tests.integration.agent.conftest import Host, eventually
from tests.integration.registries import MockRegistry, index_of, noisy_image
from tests.integration.runtime.conftest import Containerd as Daemon

IMAGE = noisy_image("shared", 2_500_000)
LAYER = IMAGE.layers[0]
INDEX = index_of((IMAGE.manifest, str(Platform.local())))
ONCE = Counter(blob.digest for blob in (INDEX, IMAGE.manifest, IMAGE.config, LAYER))
LOGIN = RegistryAuth("jo", "secret")


class Machine:
    """An agent's session and kubelet API, with real images. `tamper` may replace its responses to other nodes."""

    def __init__(self, plane, root, name):
        self.plane, self.name, self.host = plane, name, Host(plane, root, name)
        self.warnings, self.statuses = [], []
        self.tamper = lambda response: response

    async def start(self, stack, settings):
        daemon = Daemon(Path(tempfile.mkdtemp(prefix="st")), self.host.data / "containerd.log")
        stack.callback(shutil.rmtree, daemon.directory)
        await asyncio.to_thread(daemon.start)
        stack.callback(daemon.stop)
        self.client = Containerd(daemon.socket)
        stack.push_async_callback(self.client.close)
        self.listener = stack.enter_context(httpserver.listen("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        await self.host.start()
        stack.callback(mounts.unmount, self.host.data / "secrets")
        stack.push_async_callback(self.host.kill)
        self.settings = settings
        await self.load_images()
        stack.push_async_callback(self.images.close)
        parts = self.host.agent.parts
        self.serving = asyncio.ensure_future(server.run(self.listener, parts, self.host.enrolment.cluster_ca, self))
        stack.push_async_callback(self.stop_serving)
        labels = {"metadata": {"labels": {CONTROL_PLANE_LABEL: ""}}}  # it shares its address with the member
        await eventually(lambda: self.plane.client.patch(Node, self.name, labels))
        await eventually(self._is_trusted)

    async def load_images(self):
        self.images = Images(self.client, self.settings, self.plane.clock, self.plane.entropy)
        tracker = self.host.agent.parts.image_tracker
        self.sharing = self.images.share(tracker, self.host.enrolment.tls, self.warnings.append)
        await self.images.load()

    async def stop_serving(self):
        self.serving.cancel()
        await asyncio.wait([self.serving])
        self.listener.close()

    def content_keys(self):
        return self.sharing.content_keys()

    async def serve(self, query):
        response = self.tamper(await self.sharing.serve(query))
        self.statuses.append(response.status)
        return response

    async def status(self, tls, query):
        url = f"https://127.0.0.1:{self.port}/images?{query}"
        async with aiohttp.ClientSession() as session, session.get(url, ssl=tls) as response:
            return response.status

    async def _is_trusted(self):
        try:
            return await self.status(self.host.enrolment.tls(), "") == 400
        except aiohttp.ClientConnectorCertificateError:
            return False

    async def pull(self, name, *logins, **options):
        """Pull, and wait until the leader has the new offer: it handles a session's messages in order."""
        image = await self.images.pull(name, logins, **options)
        await self.host.agent.parts.image_tracker.find(0, ())
        return image


@pytest.fixture
async def machines(plane, tmp_path, monkeypatch):
    monkeypatch.setattr(certificate, "CHECK_PERIOD_S", 0.02)
    monkeypatch.setattr(imagetracker, "ANSWER_S", 60)
    monkeypatch.setattr(peers, "UPLOAD_GRACE_S", 60)
    monkeypatch.setattr(peers, "TIMEOUTS", peers.Timeouts(60, 60))
    authenticator = Authenticator(revocations=plane.revocations)
    plane.review_access = partial(kubeletaccess.review, authenticator, ClusterAuthorizer(plane.store))
    async with AsyncExitStack() as stack:

        async def start(count, *, cached=False):
            machines = [Machine(plane, tmp_path, f"node-{number}") for number in range(count)]
            for machine in machines:
                cache = ImageCache(machine.host.data / "cache") if cached else None
                await machine.start(stack, PullSettings(cache=cache))
            return machines

        yield start


@pytest.fixture
def registry():
    with MockRegistry() as mock:
        mock.name = mock.add("1", INDEX, IMAGE)
        yield mock


def downloads(registry):
    return Counter(request.target for request in registry.requests if request.method == "GET")


def hold_layer(registry):
    """Make the first download of the layer wait. Returns the events that say that it has begun, and that end it."""
    began, release = threading.Event(), threading.Event()

    def habit(exchange):
        if exchange.target == LAYER.digest and not began.is_set():
            began.set()
            while not (release.wait(0.01) or registry.stopping.is_set()):
                pass

    registry.habit = habit
    return began, release


@pytest.mark.release
async def test_nodes_that_pull_together_download_everything_once(machines, registry):
    nodes = await machines(4)
    began, release = hold_layer(registry)
    pulls = asyncio.gather(*(node.pull(registry.name) for node in nodes))
    await eventually(began.is_set)
    polls = sum(node.statuses.count(peers.NOT_YET) for node in nodes)
    await eventually(lambda: sum(node.statuses.count(peers.NOT_YET) for node in nodes) >= polls + 3)
    release.set()
    assert {image.digest for image in await pulls} == {INDEX.digest}
    assert downloads(registry) == ONCE
    assert len(registry.asked("HEAD", "manifests")) == 4, "each node proves its own access"
    assert [node.warnings for node in nodes] == [[]] * 4


@pytest.mark.release
async def test_a_new_leader_and_a_restarted_agent_still_share_until_the_image_is_removed(machines, registry, plane):
    first, second, third = await machines(3)
    await first.pull(registry.name)
    await first.load_images()
    await plane.resign()
    await eventually(lambda: not any(node.host.agent.parts.control.connected for node in (first, second, third)))
    plane.lead()
    key = peers.content_key(registry.name.removesuffix(":1"), LAYER.digest)
    await eventually(lambda: plane.sessions.term().coordinator._images._sources.get(key))
    await eventually(lambda: second.host.agent.parts.control.connected and third.host.agent.parts.control.connected)
    await second.pull(registry.name)
    assert downloads(registry) == ONCE

    for node in (first, second):
        await node.images.remove(registry.name)
    await eventually(lambda: key not in plane.sessions.term().coordinator._images._sources)
    await third.pull(registry.name)
    assert downloads(registry) == ONCE + ONCE


async def test_private_images_stay_behind_the_registrys_access_control(machines, registry, plane):
    first, second = await machines(2)
    registry.scheme = "basic"
    await first.pull(registry.name, LOGIN, user=ImageUser("shop", (PullSecret("uid", LOGIN),)))
    query = f"key={peers.content_key(registry.name.removesuffix(':1'), LAYER.digest)}&offset=0"
    assert await first.status(second.host.enrolment.tls(), query) == 404, "it was pulled with a pod's Secret"

    await first.pull(registry.name, LOGIN)  # with the node's own credentials
    assert await first.status(second.host.enrolment.tls(), query) == 404, "a node's certificate is not enough"
    await first.load_images()
    assert await first.status(second.host.enrolment.tls(), query) == 404
    user = ssl.create_default_context(cafile=plane.pki.ca_certificate)
    assert await first.status(user, query) == 401
    user.load_cert_chain(plane.users / "admin.crt", plane.users / "admin.key")
    assert await first.status(user, query) == 403
    with pytest.raises(RuntimeFailure, match="HTTP 401"):
        await second.pull(registry.name)
    with MockRegistry() as other:  # has a manifest that names the private layer
        name = other.add("1", IMAGE)
        del other.content[LAYER.digest]
        with pytest.raises(RuntimeFailure, match="HTTP 404"):
            await second.pull(name)
    registry.requests.clear()
    await second.pull(registry.name, LOGIN)
    assert downloads(registry)[LAYER.digest] == 0, "a node with the same login gets it from the first node"

    registry.scheme = ""
    await first.pull(registry.name)
    assert await first.status(second.host.enrolment.tls(), query) == 200, "the image has become public"


def damaged(response):
    """Change the first byte of each chunk."""

    async def chunks():
        async for chunk in response.stream.chunks:
            yield bytes([chunk[0] ^ 1]) + chunk[1:]

    return response._replace(stream=response.stream._replace(chunks=chunks())) if response.stream else response


def only_layer(tamper):
    return lambda response: tamper(response) if response.stream and response.stream.length > 10**6 else response


def sending(data, length):
    async def chunks():
        yield data

    return only_layer(lambda response: response._replace(stream=httpserver.Stream(length, chunks())))


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("tamper", "cached", "resumed_at"),
    [
        pytest.param(damaged, False, 0, id="damaged manifest"),
        pytest.param(only_layer(damaged), False, 0, id="damaged layer"),
        pytest.param(only_layer(damaged), True, 0, id="damaged layer, with a cache"),
        pytest.param(sending(LAYER.data[:1000], len(LAYER.data)), False, 1000, id="interrupted"),
        pytest.param(sending(LAYER.data[:1000], 1000), False, 0, id="short"),
        pytest.param(sending(b"", 0), False, 0, id="empty"),
        pytest.param(sending(LAYER.data + b"x", len(LAYER.data) + 1), False, None, id="long"),
        pytest.param(None, False, 0, id="unreachable"),
    ],
)
async def test_a_faulty_node_is_reported_and_fails_no_pull(machines, registry, tamper, cached, resumed_at):
    first, second = await machines(2, cached=cached)
    await first.pull(registry.name)
    first.tamper = tamper
    if tamper is None:
        await first.stop_serving()
    assert (await second.pull(registry.name)).digest == INDEX.digest
    assert downloads(registry)[LAYER.digest] == 2
    assert resumed_at in (None, registry.asked("GET", "blobs")[-1].offset)
    (warning,) = second.warnings
    assert 'from node "node-0"' in warning


@pytest.mark.release
@pytest.mark.parametrize("fault", ["stalls", "crawls", "cancels"])
async def test_a_node_stops_waiting_for_a_download_that_will_not_finish(machines, registry, monkeypatch, fault):
    first, second = await machines(2)
    for limit in ("STALL_S", "WAIT_GRACE_S"):
        monkeypatch.setattr(peers, limit, math.inf)
    began, _ = hold_layer(registry)
    stuck = asyncio.ensure_future(first.pull(registry.name))
    await eventually(began.is_set)
    if fault == "crawls":
        first.tamper = lambda response: (
            response._replace(body=b"%d" % len(first.statuses)) if response.status == peers.NOT_YET else response
        )
        monkeypatch.setattr(peers, "WAIT_GRACE_S", 0.2)
        monkeypatch.setattr(peers, "MIN_BYTES_PER_S", math.inf)
    waiting = asyncio.ensure_future(second.pull(registry.name))
    await eventually(lambda: peers.NOT_YET in first.statuses or waiting.done())
    if fault == "stalls":
        monkeypatch.setattr(peers, "STALL_S", 0)
    elif fault == "cancels":
        await first.images.close()
    assert (await waiting).digest == INDEX.digest
    await first.images.close()  # before the registry ends and releases the layer
    await asyncio.wait([stuck])


@pytest.mark.release
async def test_no_node_is_blamed_for_a_full_disk_or_for_what_an_earlier_pull_left(machines, registry, monkeypatch):
    first, second = await machines(2)
    await first.pull(registry.name)
    write = unpack._Pull._write

    async def fill_disk(pull, digest, size, chunks):
        if digest != LAYER.digest:
            return await write(pull, digest, size, chunks)
        await anext(chunks(0))
        raise grpc.aio.AioRpcError(grpc.StatusCode.UNKNOWN, None, None, "no space left on device")

    async def interrupt(pull, digest, size, chunks):
        async def damaged_start(_offset):
            yield b"not the layer"
            raise asyncio.CancelledError

        await write(pull, digest, size, damaged_start if digest == LAYER.digest else chunks)

    for fault, error in ((fill_disk, RuntimeFailure), (interrupt, asyncio.CancelledError)):
        monkeypatch.setattr(unpack._Pull, "_write", fault)
        with pytest.raises(error):
            await second.pull(registry.name)
    monkeypatch.setattr(unpack._Pull, "_write", write)
    assert downloads(registry) == ONCE
    assert (await second.pull(registry.name)).digest == INDEX.digest
    assert second.warnings == []


@pytest.mark.release
async def test_a_slow_upload_is_abandoned_before_its_first_chunk_is_complete(machines, registry, monkeypatch):
    first, second = await machines(2)
    await first.pull(registry.name)

    async def trickle():
        while True:
            yield b"x"
            await asyncio.sleep(0.01)

    def slow(response):
        monkeypatch.setattr(peers, "UPLOAD_GRACE_S", 0.1)
        return response._replace(stream=httpserver.Stream(len(LAYER.data), trickle()))

    first.tamper = only_layer(slow)
    await second.pull(registry.name)
    assert (downloads(registry)[LAYER.digest], second.warnings) == (2, [])


@pytest.mark.release
async def test_after_two_unreachable_nodes_no_third_one_delays_the_pull(machines, registry):
    *holders, last = await machines(4)
    for node in holders:
        await node.pull(registry.name)
    for node in holders:
        await node.stop_serving()
    await last.pull(registry.name)
    assert ["only registries" in warning for warning in last.warnings] == [False, True]


@pytest.mark.release
async def test_an_upload_outlasts_a_flood_of_idle_connections(machines, registry, monkeypatch):
    first, second = await machines(2)
    await first.pull(registry.name)
    began, flooded = asyncio.Event(), asyncio.Event()

    async def chunks():
        began.set()
        await flooded.wait()
        yield LAYER.data

    first.tamper = only_layer(lambda response: response._replace(stream=httpserver.Stream(len(LAYER.data), chunks())))
    pull = asyncio.ensure_future(second.pull(registry.name))
    await began.wait()
    monkeypatch.setattr(httpserver, "MAX_CONNECTIONS", 1)
    idle = [await asyncio.open_connection("127.0.0.1", first.port) for _ in range(2)]
    await idle[0][0].read()  # until the server closes it
    flooded.set()
    await pull
    for _, writer in idle:
        writer.close()
    assert (downloads(registry), second.warnings) == (ONCE, [])


@pytest.mark.release
async def test_a_leader_that_does_not_answer_is_asked_once(machines, registry, plane, monkeypatch):
    (node,) = await machines(1)
    monkeypatch.setattr(imagetracker, "ANSWER_S", 0.01)
    coordinator, queries = plane.sessions.term().coordinator, []
    take = coordinator.take
    coordinator.take = lambda session, message: (
        queries.append(message) if message.HasField("image_query") else take(session, message)
    )
    await node.pull(registry.name)
    await eventually(lambda: queries)
    assert (downloads(registry), len(queries)) == (ONCE, 1)
