"""Images from registries into containerd: from a real registry, and from one that misbehaves."""

import asyncio
import json
import os
import threading
from dataclasses import replace

import pytest

from steersman_common.images import client
from steersman_common.process.cancellation import cancel_and_wait
from steersman_lab import images
from steersman_node.host.mounts import unmount
from steersman_node.runtime.images import rebase, unpack
from steersman_node.runtime.images.imagecache import ImageCache
from steersman_node.runtime.images.pull import PULLS_AT_ONCE
from steersman_node.runtime.interface import ERR_IMAGE_PULL, INVALID_IMAGE_NAME, RegistryAuth, RuntimeFailure
from tests.integration.registries import MockRegistry, index_of, noisy_image
from tests.support.patience import PATIENCE_S, until


async def test_an_image_is_pulled_once_for_all_who_ask(bench, registry, containerd):
    built = images.build([[images.File("/one", b"1")], [images.File("/two", b"2")]], command=("/one",), env=("A=b",))
    images.push(built, registry, "team/two-layers", "v1")
    pulled = await asyncio.gather(*(bench.runtime.pull("registry.test/team/two-layers:v1") for _ in range(5)))
    assert len(set(pulled)) == 1
    image = pulled[0]
    assert (image.name, image.digest, image.id) == (
        "registry.test/team/two-layers:v1",
        built.digest,
        built.config.digest,
    )
    assert (image.command, image.env) == (("/one",), ("A=b",))
    assert image.repo_digest == f"registry.test/team/two-layers@{built.digest}"
    assert await bench.runtime.image("registry.test/team/two-layers:v1") == image


async def test_a_moved_tag_is_seen_by_the_next_pull(bench, registry):
    for content in (b"old", b"new"):
        built = images.build([[images.File("/file", content)]], command=("x",))
        images.push(built, registry, "library/moving", "latest")
        assert (await bench.runtime.pull("moving")).digest == built.digest
    assert (await bench.runtime.image("moving")).digest == built.digest


async def test_of_an_index_the_image_for_this_machine_is_taken(bench, registry):
    mine = images.build([[images.File("/a", b"amd64")]], command=("a",))
    other = images.build([[images.File("/a", b"arm64")]], command=("b",), architecture="arm64")
    top = images.push_index([("arm64", other), ("amd64", mine)], registry, "library/many", "1")
    image = await bench.runtime.pull("many:1")
    assert (image.digest, image.id) == (top.digest, mine.config.digest)
    images.push_index([("arm64", other)], registry, "library/arm", "1")
    with pytest.raises(RuntimeFailure, match=r"no match for platform linux/amd64 in manifest: it has linux/arm64"):
        await bench.runtime.pull("arm:1")


@pytest.mark.release
async def test_images_are_found_again_and_survive_garbage_collection(bench, registry, containerd):
    image = await bench.runtime.pull("busybox")
    await bench.again()
    await bench.runtime.start()
    assert await bench.runtime.image("busybox") == image
    images.push(images.build([[images.File("/gone", b"x" * 1000)]], command=("x",)), registry, "library/gone", "1")
    gone = await bench.runtime.pull("gone:1")
    await bench.runtime.remove_image("gone:1")  # waits for a collection
    assert await bench.runtime.image("gone:1") is None
    assert gone.id not in containerd.ctr("content", "ls", "-q").stdout
    assert await bench.output_of("echo", "still here") == "still here\n"


@pytest.mark.release
async def test_an_image_that_was_removed_behind_our_back_is_pulled_again(bench, registry, containerd):
    files = [*images.busybox_files(), images.File("/removed", b"x")]
    images.push(images.build([files], command=("cat", "/removed")), registry, "library/removed", "1")
    image = await bench.runtime.pull("removed:1")
    containerd.ctr("images", "rm", "--sync", "docker.io/library/removed:1")
    with pytest.raises(RuntimeFailure, match="not found"):
        await bench.run(image=image)
    assert await bench.runtime.image("removed:1") is None
    assert await bench.output_of(image=await bench.runtime.pull("removed:1")) == "x"


async def test_the_registrys_words_are_passed_on(bench):
    with pytest.raises(
        RuntimeFailure,
        match=r'failed to pull image "docker.io/library/nosuch:1": registry .*MANIFEST_UNKNOWN: manifest unknown.*404',
    ) as caught:
        await bench.runtime.pull("nosuch:1")
    assert caught.value.reason == ERR_IMAGE_PULL


async def test_a_name_that_is_none_is_refused(bench):
    with pytest.raises(RuntimeFailure, match="must be lower case") as caught:
        await bench.runtime.pull("Busybox")
    assert (caught.value.reason, caught.value.retryable) == (INVALID_IMAGE_NAME, False)


@pytest.fixture
def mock(monkeypatch):
    monkeypatch.setattr(client, "BACKOFF_S", (0.001,) * len(client.BACKOFF_S))
    with MockRegistry() as registry:
        yield registry


async def test_an_unchanged_tag_costs_one_head_request(bench, mock):
    name = mock.add("latest", noisy_image("unchanged"))
    image = await bench.runtime.pull(name)
    mock.requests.clear()
    assert await bench.runtime.pull(name) == image
    assert [request.method for request in mock.requests] == ["HEAD"]


@pytest.mark.release
async def test_an_index_inside_an_index_is_followed_and_found_again_after_a_restart(bench, mock, containerd):
    built = noisy_image("nested")
    inner = index_of((built.manifest, f"linux/{images.ARCHITECTURE}"))
    outer = index_of((inner, ""))
    name = mock.add("nested", outer, inner, built)
    image = await bench.runtime.pull(name)
    assert (image.digest, image.id) == (outer.digest, built.config.digest)
    await bench.runtime.pull(mock.add("other", noisy_image("other")))
    await bench.runtime.remove_image(f"{mock.address}/team/app:other")  # waits for a garbage collection
    await bench.again()
    await bench.runtime.start()
    assert await bench.runtime.image(name) == image
    assert name in containerd.ctr("images", "check", "--quiet", f"name=={name}").stdout


async def test_the_next_pull_continues_the_download_of_one_that_failed(bench, mock):
    built = noisy_image("resumed")
    name = mock.add("resumed", built)
    mock.cut_after = 100_000
    mock.habit = lambda exchange: "Range" in exchange.headers and exchange.reply(503)
    with pytest.raises(RuntimeFailure, match="HTTP 503"):
        await bench.runtime.pull(name)
    mock.requests.clear()
    mock.cut_after, mock.habit = None, lambda _exchange: False
    assert (await bench.runtime.pull(name)).digest == built.digest
    assert [request.offset for request in mock.asked("GET", "blobs")] == [100_000]


async def test_the_data_of_a_failed_pull_can_be_discarded(bench, mock):
    name = mock.add("discarded", noisy_image("discarded"))
    mock.cut_after = 100_000
    mock.habit = lambda exchange: "Range" in exchange.headers and exchange.reply(503)
    with pytest.raises(RuntimeFailure, match="HTTP 503"):
        await bench.runtime.pull(name)
    await bench.runtime.discard_unfinished_pulls([name])
    assert [await bench.runtime.discard_unfinished_pulls() for _ in range(2)] == [True, False]
    mock.requests.clear()
    mock.cut_after, mock.habit = None, lambda _exchange: False
    await bench.runtime.pull(name)
    assert [request.offset for request in mock.asked("GET", "blobs")] == [0, 0]


@pytest.mark.release
@pytest.mark.parametrize("stage", ["downloading", "unpacking"])
async def test_a_pull_that_runs_out_of_space_leaves_nothing(bench, mock, containerd, stage):
    def snapshots():
        """Committed ones too, because a small layer can be unpacked between two checks."""
        return {line.split()[0] for line in containerd.ctr("snapshots", "ls").stdout.splitlines()}

    name, before = mock.add(f"too-large-{stage}", noisy_image(f"too-large-{stage}")), snapshots()

    def check(pending):
        if pending > 100_000 if stage == "downloading" else snapshots() - before:
            raise OSError("not enough free space")

    bench.runtime.limit_pulls(lambda store, _namespace: store(check), lambda _directory: 0)
    with pytest.raises(RuntimeFailure, match="not enough free space"):
        await bench.runtime.pull(name)
    assert await bench.runtime.image(name) is None
    assert snapshots() <= before
    assert not await bench.runtime.discard_unfinished_pulls()


@pytest.mark.release
async def test_a_pull_ends_with_its_last_caller_and_frees_its_slot(bench, mock):
    slow = [noisy_image(f"slow-{number}") for number in range(PULLS_AT_ONCE)]
    names = [mock.add(built.digest[-12:], built) for built in slow]
    held, release = set(), threading.Event()

    def hold(exchange):
        if exchange.target in (built.layers[0].digest for built in slow):
            held.add(exchange.target)
            release.wait()
        return False

    mock.habit = hold
    await bench.runtime.discard_unfinished_pulls()
    staying, *leaving = (asyncio.create_task(bench.runtime.pull(name)) for name in (names[0], *names))
    try:
        await until(lambda: len(held) == PULLS_AT_ONCE)
        assert not await bench.runtime.discard_unfinished_pulls()
        for caller in leaving:
            await cancel_and_wait(caller)
        returning = asyncio.create_task(bench.runtime.pull(names[-1]))
        await asyncio.wait_for(bench.runtime.pull(mock.add("small", noisy_image("small"))), PATIENCE_S)
    finally:
        release.set()
    assert [(await staying).digest, (await returning).digest] == [slow[0].digest, slow[-1].digest]


async def test_a_wrong_digest_is_refused_and_does_not_spoil_the_next_pull(bench, mock):
    built = noisy_image("corrupt")
    name, layer = mock.add("corrupt", built), built.layers[0]
    mock.habit = lambda exchange: exchange.target == layer.digest and exchange.reply(200, layer.data[::-1])
    with pytest.raises(RuntimeFailure, match="unexpected commit digest"):
        await bench.runtime.pull(name)
    mock.habit = lambda _exchange: False
    assert (await bench.runtime.pull(name)).digest == built.digest


async def test_a_layer_that_cannot_be_unpacked_is_named(bench, mock):
    built = noisy_image("truncated")
    layer = replace(built.layers[0], data=built.layers[0].data[:-1000])
    document = json.loads(built.manifest.data) | {"layers": [layer.descriptor]}
    manifest = replace(built.manifest, data=json.dumps(document).encode())
    with pytest.raises(RuntimeFailure, match=rf"cannot unpack layer {layer.digest}: [^\n]+\Z"):
        await bench.runtime.pull(mock.add("truncated", manifest, built, layer))


@pytest.fixture
def pull_top_layer_first(bench, mock, monkeypatch):
    """Pull an image of two layers. The lower one arrives, or fails with `status`, once the upper one is being unpacked."""
    monkeypatch.setattr(unpack, "AHEAD_BYTES", 0)
    unpacking, target = threading.Event(), rebase.without_lower_layers
    monkeypatch.setattr(rebase, "without_lower_layers", lambda directory: unpacking.set() or target(directory))

    async def pull(built, status=0):
        def hold(exchange):
            if exchange.target == built.layers[0].digest:
                assert unpacking.wait(PATIENCE_S)
                return status and exchange.reply(status)
            return False

        unpacking.clear()
        mock.habit = hold
        return await bench.runtime.pull(mock.add(built.digest[-12:], built))

    return pull


@pytest.mark.release
async def test_a_layer_that_is_unpacked_ahead_deletes_and_replaces_files(
    bench, containerd, pull_top_layer_first, monkeypatch
):
    moves, move = [], rebase.move
    monkeypatch.setattr(rebase, "move", lambda *arguments: moves.append(move(*arguments)) or moves[-1])
    lower = [images.File(f"/app/{name}", b"old") for name in ("kept", "deleted", "changed", "emptied/file")]
    upper = [images.File(f"/app/{name}", b"new") for name in (".wh.deleted", "changed", "emptied/.wh..wh..opq")]
    active = containerd.layers()
    image = await pull_top_layer_first(images.build([[*images.busybox_files(), *lower], upper]))
    assert moves == [True]
    assert containerd.layers() == active
    output = await bench.output_of("sh", "-c", "cd /app; find . -type f | sort; cat kept changed", image=image)
    assert output == "./changed\n./kept\noldnew"


@pytest.mark.release
async def test_a_directory_that_a_layer_does_not_list_keeps_its_attributes(bench, pull_top_layer_first, monkeypatch):
    add = images._add_directory
    monkeypatch.setattr(images, "_add_directory", lambda *entry: entry[2] != 0o755 and add(*entry))
    lower = [*images.busybox_files(), images.File("/srv/data", directory=True, mode=0o770, owner=7)]
    image = await pull_top_layer_first(images.build([lower, [images.File("/srv/data/file")]]))
    assert await bench.output_of("stat", "-c", "%a %u", "/srv/data", image=image) == "770 7\n"


async def test_a_layer_that_is_unpacked_ahead_is_verified_and_does_not_outlast_a_failed_pull(
    containerd, pull_top_layer_first
):
    built = images.build([[images.File("/lower", b"ahead")], [images.File("/upper", b"genuine")]])
    snapshots = set(containerd.ctr("snapshots", "ls").stdout.split())
    with pytest.raises(RuntimeFailure, match="HTTP 503"):
        await pull_top_layer_first(built, 503)
    assert set(containerd.ctr("snapshots", "ls").stdout.split()) <= snapshots

    built = images.build([[images.File("/lower", b"ahead again")], [images.File("/upper", b"genuine")]])
    layers = (built.layers[0], *images.build([[images.File("/upper", b"different")]]).layers)
    document = json.loads(built.manifest.data) | {"layers": [layer.descriptor for layer in layers]}
    manifest = replace(built.manifest, data=json.dumps(document).encode())
    with pytest.raises(RuntimeFailure, match="but the image configuration expects"):
        await pull_top_layer_first(replace(built, manifest=manifest, layers=layers))


async def test_a_compressed_layer_that_is_labelled_uncompressed_is_unpacked(bench, mock):
    built = noisy_image("mislabelled")
    manifest = replace(built.manifest, data=built.manifest.data.replace(b"tar+gzip", b"tar"))
    assert (await bench.runtime.pull(mock.add("mislabelled", manifest, built))).digest == manifest.digest


async def test_an_image_for_another_cpu_comes_with_a_warning(bench, mock):
    image = await bench.runtime.pull(mock.add("foreign", noisy_image("foreign", architecture="s390x")))
    assert f"was built for linux/s390x, but this node is linux/{images.ARCHITECTURE}" in image.warning


async def test_cached_content_is_used_only_after_the_registry_has_authorized_the_node(bench, mock, tmp_path):
    mock.scheme = "basic"
    name, login = mock.add("cached", noisy_image("cached")), [RegistryAuth("jo", "secret")]
    await bench.again(cache=ImageCache(tmp_path))
    await bench.runtime.start()
    image = await bench.runtime.pull(name, login)
    await bench.runtime.remove_image(name)
    for reference in (name, f"{name}@{image.digest}"):
        with pytest.raises(RuntimeFailure, match="HTTP 401"):
            await bench.runtime.pull(reference)
    mock.requests.clear()
    assert await bench.runtime.pull(name, login) == image
    assert {request.method for request in mock.requests} == {"HEAD"}


@pytest.mark.release
async def test_an_image_of_70_layers_starts_and_is_a_volume(bench, mock, tmp_path):
    layers = [images.busybox_files(), *([images.File(f"/data/{number}")] for number in range(69))]
    image = await bench.runtime.pull(mock.add("deep", images.build(layers, command=("sh",), volumes=("/data",))))
    assert await bench.output_of("sh", "-c", "ls /data | wc -l", image=image) == "69\n"
    await bench.runtime.show_image((await bench.sandbox()).pod_uid, image, tmp_path)
    try:
        assert len(os.listdir(tmp_path / "data")) == 69  # noqa: PTH208
    finally:
        unmount(tmp_path)
