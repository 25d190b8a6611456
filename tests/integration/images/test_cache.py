"""The image cache that the nodes of a machine share."""

import hashlib
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from steersman_common.images.errors import RegistryError
from steersman_node.runtime.images import imagecache
from steersman_node.runtime.images.imagecache import ImageCache
from tests.support.patience import wait_until

SIZE = 1000
STUCK_NODE = """
import sys, pathlib
from steersman_node.runtime.images import imagecache
imagecache.RESERVE_BYTES = 0
def download(offset):
    yield b"a" * 400
    print("stuck", flush=True)
    sys.stdin.read()
next(imagecache.ImageCache(pathlib.Path(sys.argv[1])).read(sys.argv[2], 1000, 0, download, bool))
"""


class Layer:
    """Some content, and the offsets from which it was downloaded."""

    def __init__(self, letter=b"a"):
        self.data = letter * SIZE
        self.digest = f"sha256:{hashlib.sha256(self.data).hexdigest()}"
        self.downloads = []

    def download(self, offset):
        self.downloads.append(offset)
        yield self.data[offset:]

    def read(self, cache, offset=0):
        return b"".join(cache.read(self.digest, SIZE, offset, self.download, lambda: False))

    def file(self, directory, kind="blobs"):
        return directory / kind / self.digest.replace(":", "-")


@pytest.fixture(autouse=True)
def _any_disk(monkeypatch):
    monkeypatch.setattr(imagecache, "RESERVE_BYTES", 0)


@pytest.fixture
def stuck_node(tmp_path):
    """Another process, in the middle of downloading Layer()."""
    argv = [sys.executable, "-c", STUCK_NODE, tmp_path, Layer().digest]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"stuck\n"
        yield process
        process.kill()


def test_nodes_that_pull_at_the_same_moment_download_once(tmp_path):
    layer, waiting = Layer(), set()

    def download(offset):
        wait_until(lambda: len(waiting) == 3)
        return layer.download(offset)

    def pull(_node):
        return b"".join(
            ImageCache(tmp_path).read(layer.digest, SIZE, 0, download, lambda: waiting.add(threading.get_ident()))
        )

    with ThreadPoolExecutor(4) as nodes:
        assert list(nodes.map(pull, range(4))) == [layer.data] * 4
    assert layer.read(ImageCache(tmp_path), 990) == layer.data[990:]
    assert layer.downloads == [0]
    assert list((tmp_path / "partial").iterdir()) == []


def test_the_download_of_a_killed_node_is_continued(tmp_path, stuck_node):
    layer = Layer()
    assert b"".join(ImageCache(tmp_path).read(layer.digest, SIZE, 0, layer.download, stuck_node.kill)) == layer.data
    assert layer.downloads == [400]


def test_a_frozen_node_is_not_waited_for_and_its_download_is_not_evicted(tmp_path, stuck_node, monkeypatch):
    monkeypatch.setattr(imagecache, "STALL_S", 0.01)
    cache = ImageCache(tmp_path, SIZE)
    for layer in (Layer(), Layer(b"b")):
        assert layer.read(cache) == layer.data
    assert Layer().file(tmp_path, "partial").stat().st_size == 400


@pytest.mark.parametrize(("kind", "downloads"), [("blobs", [0]), ("partial", [7, 0])])
def test_a_damaged_entry_is_downloaded_again(tmp_path, kind, downloads):
    layer = Layer()
    (tmp_path / kind).mkdir()
    layer.file(tmp_path, kind).write_bytes(b"damaged")
    assert layer.read(ImageCache(tmp_path)) == layer.file(tmp_path).read_bytes() == layer.data
    assert layer.downloads == downloads


def test_wrong_content_from_the_registry_is_refused_and_not_kept(tmp_path):
    layer = Layer()
    layer.data = b"x" * SIZE
    with pytest.raises(RegistryError, match="digest mismatch"):
        layer.read(ImageCache(tmp_path))
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == []


def test_a_digest_cannot_name_another_file(tmp_path):
    layer = Layer()
    layer.digest = "../outside"
    with pytest.raises(RegistryError, match="is not a sha256 or sha512 digest"):
        layer.read(ImageCache(tmp_path))


def test_the_least_recently_used_entry_goes_first(tmp_path):
    cache, layers = ImageCache(tmp_path, 2 * SIZE), [Layer(letter) for letter in (b"a", b"b", b"c")]
    for age, layer in enumerate(layers[:2]):
        layer.read(cache)
        os.utime(layer.file(tmp_path), (age, age))
    layers[0].read(cache)
    layers[2].read(cache)
    assert [layer.file(tmp_path).exists() for layer in layers] == [True, False, True]


@pytest.mark.parametrize("fault", ["not a directory", "too small", "disk nearly full", "write fails"])
def test_an_unusable_cache_does_not_fail_the_pull(tmp_path, monkeypatch, caplog, fault):
    layer, directory = Layer(), tmp_path / "cache"
    if fault == "not a directory":
        directory.touch()
    elif fault == "disk nearly full":
        monkeypatch.setattr(imagecache, "RESERVE_BYTES", 1 << 60)
    elif fault == "write fails":
        monkeypatch.setattr(imagecache, "_append", lambda *_arguments: Path("/dev/full").write_bytes(b"x"))
    assert layer.read(ImageCache(directory, SIZE - (fault == "too small")), 10) == layer.data[10:]
    assert not layer.file(directory).exists()
    assert "skipping the image cache" in caplog.text
