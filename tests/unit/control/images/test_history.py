"""A tag keeps its replaced images, gives up their space for a push, and never points at an incomplete image."""

import asyncio
import datetime as dt
import json
import os
import random
from contextlib import nullcontext
from unittest.mock import AsyncMock

import msgspec
import pytest

from steersman.clock import ManualClock, SystemEntropy
from steersman_common.images.namespaces import QUOTA
from steersman_control.images.contents import Contents, RegistryFullError
from steersman_control.images.eviction import copy_with_room, with_room
from steersman_control.images.names import ImageNames
from steersman_control.images.quota import Quotas
from steersman_control.images.scopes import CLUSTER, Scope
from steersman_control.images.service import ImageRegistry, NotKeptError
from steersman_control.store.interface import Cause, Put, Txn
from steersman_control.store.local import LocalStore

SIZE = 100_000
SHOP, BLOG = Scope("shop", "shop"), Scope("blog", "blog")


class World:
    """A registry with space for six images."""

    def __init__(self, folder):
        self.folder = folder
        self.clock = ManualClock(dt.datetime.now(dt.UTC))
        self.annotations = {}
        self.uids = {"shop": "shop", "blog": "blog"}
        peers = AsyncMock(names=[], **{"fetch.return_value": False, "copied.return_value": []})
        contents = Contents(folder, int(6.5 * SIZE), self.clock, SystemEntropy())
        names = ImageNames(LocalStore(self.clock))
        self.registry = ImageRegistry(contents, names, peers, self.clock, self.uids.get, lambda: True)
        self.quotas = Quotas(self.registry, lambda namespace: self.annotations.get(namespace, {}))

    async def upload(self, scope, data):
        async def start():
            await self.quotas.admit(scope, len(data))
            return await self.registry.contents.start_upload(len(data))

        upload = await with_room(self.registry, scope, start)
        await upload.add(data)
        digest = await upload.finish()
        self.registry.recent.add(scope, [digest])
        return digest

    async def push(self, version, scope=CLUSTER, size=SIZE):
        self.clock.advance(1)
        config = await self.upload(scope, f"{scope}{version}".encode().ljust(size))
        manifest = json.dumps({"config": {"digest": config, "size": size}, "layers": []}).encode()
        digest = await self.registry.put_manifest(scope, manifest, "")
        await self.registry.name(scope, f"{scope.namespace}web", "1", digest, "alice")
        return digest

    def tag(self, scope=CLUSTER):
        return self.registry.names.get(f"{scope.namespace}web", "1")

    def kept(self, scope=CLUSTER):
        return [entry.digest for entry in self.registry.kept(self.tag(scope))]

    async def roll_back(self, digest, scope=CLUSTER):
        await self.registry.roll_back(scope, self.tag(scope), digest, "bob")

    async def stored(self):
        """The number of images whose data is on the disk."""
        return await self.registry.contents.used() // SIZE

    async def collect(self):
        for path in (self.folder / "sha256").iterdir():
            os.utime(path, (0, 0))
        await self.registry.tidy()


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


async def test_three_replaced_images_are_kept_for_a_week(world):
    digests = [await world.push(version) for version in range(5)]
    assert await world.stored() == 4
    world.clock.advance(7 * 86400 - 10)
    await world.collect()
    assert (world.kept(), await world.stored()) == (digests[3:0:-1], 4)
    world.clock.advance(10)
    await world.collect()
    assert (world.kept(), await world.stored()) == ([], 1)


async def test_repeating_a_push_or_a_rollback_loses_no_image(world):
    good, bad, _ = [await world.push(version) for version in ("good", "bad", "bad")]
    for _ in range(2):
        await world.roll_back(good)
        assert (world.tag().digest, world.kept()) == (good, [bad])


async def test_simultaneous_pushes_keep_each_others_images(world):
    digests = await asyncio.gather(*map(world.push, range(4)))
    assert {world.tag().digest, *world.kept()} == set(digests)


async def test_a_tag_is_not_pointed_back_to_an_image_that_an_older_member_has_collected(world):
    good = await world.push("good")
    (config,) = await world.registry.parts(world.tag()) - {good}
    bad = await world.push("bad")
    await world.registry.contents.remove([config])
    with pytest.raises(NotKeptError, match="incomplete"):
        await world.roll_back(good)
    assert world.tag().digest == bad


async def test_a_reader_that_knows_no_history_sees_only_the_current_image(world):
    class Released(msgspec.Struct):
        digest: str

    digests = [await world.push(version) for version in range(2)]
    (record,) = world.registry.names.store.present("/images/").kvs
    assert msgspec.json.decode(record.value, type=Released).digest == digests[1]


async def test_a_replaced_image_stays_in_its_scope(world):
    old, _ = [await world.push(version, SHOP) for version in range(2)]
    assert [await world.registry.can_use(scope, old) for scope in (SHOP, BLOG, CLUSTER)] == [True, False, False]
    again = Scope("shop", "created again")
    await world.push(2, again)
    assert world.kept(again) == []
    assert not await world.registry.can_use(again, old)


async def test_removing_a_tag_or_its_namespace_deletes_its_replaced_images(world):
    for scope in (CLUSTER, CLUSTER, SHOP, SHOP):
        await world.push(world.clock.monotonic(), scope)
    await world.registry.remove([world.tag()], "alice")
    assert await world.stored() == 2
    world.uids["shop"] = ""
    await world.collect()
    assert await world.stored() == 0


async def test_a_push_takes_the_space_of_its_own_scope_first(world):
    world.annotations["shop"] = {QUOTA: "1Gi"}
    blog = [await world.push(version, BLOG) for version in range(3)]
    shop = [await world.push(version, SHOP) for version in range(4)]
    assert (world.kept(BLOG), world.kept(SHOP)) == (blog[1::-1], shop[2:0:-1])
    await world.push("large", SHOP, 3 * SIZE)
    assert (world.kept(BLOG), world.kept(SHOP)) == ([blog[1]], [shop[3]])


async def test_a_push_that_cannot_fit_deletes_nothing(world):
    digests = [await world.push(version) for version in range(3)]
    with pytest.raises(RegistryFullError):
        await world.push("huge", size=6 * SIZE)
    assert world.kept() == digests[1::-1]


async def test_a_full_quota_takes_only_the_namespaces_own_images(world):
    world.annotations["shop"] = {QUOTA: "250k"}
    blog = [await world.push(version, BLOG) for version in range(2)]
    shop = [await world.push(version, SHOP) for version in range(4)]
    assert (world.kept(BLOG), world.kept(SHOP), await world.stored()) == (blog[:1], [shop[2]], 4)


async def test_a_full_follower_deletes_its_own_copies_of_replaced_images(world):
    for version in range(4):
        await world.push(version)

    async def fetch(_digest, contents, _members):
        await contents.check_room(4 * SIZE)
        return True

    world.registry.peers.fetch = fetch
    await copy_with_room(world.registry, CLUSTER, "leader", [f"sha256:{'0' * 64}"])
    assert (len(world.kept()), await world.stored()) == (3, 2)


@pytest.mark.parametrize("seed", range(3))
async def test_every_tag_and_kept_image_stays_complete(world, seed):
    rng = random.Random(seed)
    for _ in range(40):
        scope = rng.choice((CLUSTER, SHOP, BLOG))
        if world.tag(scope) and world.kept(scope) and rng.random() < 0.3:
            await world.roll_back(rng.choice(world.kept(scope)), scope)
        else:
            await world.push(rng.randrange(6), scope)
        await world.collect()
        for image in world.registry.images():
            for entry in (image, *world.registry.kept(image)):
                parts = await world.registry.parts(entry)
                assert [await world.registry.has(part) for part in parts] == [True, True]


async def name_in(world, prefix, digest, namespace="shop"):
    document = msgspec.json.encode({"spec": {"containers": [{"image": f"web:1@{digest}"}]}})
    await world.registry.names.store.commit([Txn((Put(f"{prefix}{namespace}/web", document),), Cause(0, "alice"))])


@pytest.mark.parametrize("prefix", ["/apps/deployments/", "/apps/replicasets/"])
async def test_an_image_that_is_named_by_digest_outlasts_later_pushes_and_the_week(world, prefix):
    first = await world.push(0)
    await name_in(world, prefix, first)
    for version in range(1, 15):
        await world.push(version)
    world.clock.advance(8 * 24 * 3600)
    await world.collect()
    assert world.kept() == [first]
    assert await world.registry.can_use(CLUSTER, first)


@pytest.mark.parametrize(("prefix", "gives_way"), [("/apps/deployments/", False), ("/apps/replicasets/", True)])
async def test_a_push_takes_the_room_of_a_revision_but_not_of_a_workload(world, prefix, gives_way):
    first = await world.push(0, size=4 * SIZE)
    await name_in(world, prefix, first)
    await world.push(1)
    with nullcontext() if gives_way else pytest.raises(RegistryFullError):
        await world.push(2, size=3 * SIZE)
    assert (first in world.kept()) != gives_way


async def test_a_workload_of_another_namespace_keeps_no_image_of_a_namespace(world):
    await name_in(world, "/core/pods/", await world.push(0, SHOP), "blog")
    await world.push(1, SHOP)
    world.clock.advance(8 * 24 * 3600)
    assert world.kept(SHOP) == []
