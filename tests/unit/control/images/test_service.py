"""The registry erases only blobs that it knows to be unused, and names only images that a majority has."""

import json
import os
from unittest.mock import AsyncMock

import pytest

from steersman.clock import SystemClock, SystemEntropy
from steersman_control.images.contents import Contents
from steersman_control.images.names import ImageNames
from steersman_control.images.scopes import CLUSTER
from steersman_control.images.service import ImageRegistry, TooFewCopiesError
from steersman_control.store.local import LocalStore


@pytest.fixture
def registry(tmp_path):
    clock, peers = SystemClock(), AsyncMock(names=[], **{"fetch.return_value": False, "copied.return_value": []})
    contents = Contents(tmp_path, 1 << 20, clock, SystemEntropy())
    return ImageRegistry(contents, ImageNames(LocalStore(clock)), peers, clock, str, lambda: True)


async def blob(registry, data):
    upload = await registry.contents.start_upload()
    await upload.add(data)
    digest = await upload.finish()
    registry.recent.add(CLUSTER, [digest])
    return digest


async def push(registry, config):
    manifest = json.dumps({"config": {"digest": config, "size": 1}, "layers": []}).encode()
    return await registry.name(CLUSTER, "web", "1", await registry.put_manifest(CLUSTER, manifest, ""), "alice")


@pytest.mark.parametrize("is_complete", [True, False])
async def test_unused_blobs_are_erased_only_while_every_manifest_can_be_read(registry, tmp_path, is_complete):
    used, unused = await blob(registry, b"used"), await blob(registry, b"unused")
    image = await push(registry, used)
    if not is_complete:
        await registry.contents.remove([image.digest])
        registry._manifest_cache.clear()
    for path in (tmp_path / "sha256").iterdir():
        os.utime(path, (0, 0))
    await registry.tidy()
    assert await registry.has(used)
    assert await registry.has(unused) != is_complete


async def test_an_image_without_a_majority_of_copies_gets_no_name(registry):
    registry.peers.names = ["control-2", "control-3"]
    with pytest.raises(TooFewCopiesError, match="1 of 3"):
        await push(registry, await blob(registry, b"config"))
    assert registry.images() == []
