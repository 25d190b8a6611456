"""The cluster's own image registry, on real members."""

import asyncio
import base64
import io
import json
import ssl
import urllib.error
import urllib.request
from contextlib import suppress

import pytest

from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman_cli.images import bases, copying
from steersman_common.clusterimages import transfer
from steersman_common.clusterimages.archives import ArchiveWriter, opened
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.manifests import STAND_IN
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import parse
from steersman_lab import images as made
from tests.integration.api.images import OCI, described, digest_of, layer_of, push
from tests.integration.registries import MockRegistry, docker_registry, index_of, noisy_image
from tests.support.patience import until, wait_until

WEB = parse("web:v1")


def registry(plane, member=None, user="admin"):
    folder = plane.folder
    at = (member or plane.members[0]).rest
    return ClusterRegistry.of(
        ClusterConfig(
            "t", (), folder / "ca" / "ca.crt", folder / f"{user}.crt", folder / f"{user}.key", server=f"https://{at}"
        )
    )


def test_an_image_outlives_the_member_that_took_it(three):
    layer = b"one layer" * 100_000
    with registry(three, three.members[1]) as taking:
        digest = push(taking, WEB, layer)
    for member in three.members:
        with registry(three, member) as images:
            assert images.manifest(WEB)[1] == digest
    three.members[1].end()
    for member in (three.members[0], three.members[2]):
        wait_until(member.ready)
        with registry(three, member) as images:
            assert layer_of(images, WEB) == layer
    three.start()
    with registry(three, three.members[1]) as back:
        back.remove(WEB)
        with pytest.raises(ApiError, match=r"image docker\.io/library/web:v1 not found"):
            back.manifest(WEB)


@pytest.mark.release
def test_a_name_stands_for_what_it_was_given_last(control):
    with registry(control) as images:
        first, second = push(images, WEB, b"first"), push(images, WEB, b"second")
        assert first != second
        assert layer_of(images, WEB) == b"second"
        held = [image for image in images.list() if image.name == WEB.repository]
        assert [(image.tag, image.digest, image.by) for image in held] == [("v1", second, "admin")]


def test_a_manifest_whose_layers_never_came_is_refused(control):
    missing = {"config": described("x", b"nowhere"), "layers": []}
    with registry(control) as images, pytest.raises(ApiError, match=digest_of(b"nowhere")):
        images.put_manifest(parse("half:v1"), OCI, json.dumps(missing).encode())


async def test_the_nodes_are_listed_for_their_disk_floors(control):
    async with control.client() as client:
        status = {"conditions": [{"type": "Ready", "status": "True"}]}  # without times
        await client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "floors"}, "status": status})
    with registry(control) as images:
        assert "floors" in [node.name for node in await asyncio.to_thread(images.nodes)]


def test_damaged_content_is_refused(control):
    with registry(control) as images, pytest.raises(ApiError, match="has the digest"):
        images.put_blob(WEB, digest_of(b"promised"), 4, (b"sent",))


def test_an_unauthorized_push_is_refused(control):
    with registry(control, user="alice") as images, pytest.raises(ApiError, match='User "alice" cannot get path'):
        images.list()


def test_docker_login_is_any_user_with_a_token(control):
    """Docker asks without credentials first, and sends Basic ones when a challenge says so."""
    server = f"https://{control.members[0].rest}"
    without_certificate = ssl.create_default_context(cafile=control.folder / "ca" / "ca.crt")

    def post_as_admin(path, body):
        request = urllib.request.Request(server + path, json.dumps(body).encode(), {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, context=control.members[0].tls("admin")) as response:
            return json.load(response)

    def login(credentials=""):
        headers = {"Authorization": f"Basic {base64.b64encode(credentials.encode()).decode()}"} if credentials else {}
        request = urllib.request.Request(f"{server}/v2/", headers=headers)
        try:
            with urllib.request.urlopen(request, context=without_certificate) as response:
                return response.status, response.headers
        except urllib.error.HTTPError as error:
            return error.code, error.headers

    accounts = "/api/v1/namespaces/default/serviceaccounts"
    post_as_admin(accounts, {"metadata": {"name": "pusher"}})
    token = post_as_admin(f"{accounts}/pusher/token", {"spec": {}})["status"]["token"]
    status, headers = login()
    assert (status, headers["WWW-Authenticate"].split()[0]) == (401, "Basic")
    assert login("me:not-a-token")[0] == 401
    assert login(f"{token}:")[0] == 401
    for user in ("me", "anyone-else"):
        status, headers = login(f"{user}:{token}")
        assert (status, headers["Docker-Distribution-Api-Version"]) == (200, "registry/2.0")


# --- copies from and to other registries ---

AMD64, ARM64 = Platform.parse("linux/amd64"), Platform.parse("linux/arm64")


@pytest.fixture
def public(monkeypatch, tmp_path):
    """A registry with an image for two platforms under the tag 1, which requires the `docker login` that this user has."""
    with MockRegistry() as mock:
        mock.platforms = [noisy_image(f"{mock.address} {name}", 1000, architecture=name) for name in ("amd64", "arm64")]
        mock.index = index_of(*zip((image.manifest for image in mock.platforms), map(str, (AMD64, ARM64)), strict=True))
        mock.image = parse(mock.add("1", mock.index, *mock.platforms))
        mock.scheme, mock.private = "bearer", True
        (tmp_path / "config.json").write_text(
            json.dumps({"auths": {mock.address: {"username": "jo", "password": "secret"}}})
        )
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        yield mock


def platforms_of(images, name):
    return next(image.platforms for image in images.list() if (image.name, image.tag) == (name.repository, name.tag))


@pytest.mark.release
def test_one_platform_of_an_index_keeps_the_digest_when_it_is_pulled_saved_loaded_and_tagged(three, public):
    again, tagged, archive = parse("again:1"), parse("tagged:1"), io.BytesIO()
    with registry(three) as images:
        copying.pull(public.image, images, [ARM64], print)
        transfer.save(images, [public.image], archive, print)
        images.remove(public.image)
        with opened(io.BytesIO(archive.getvalue())) as saved:
            transfer.load(saved, images, [again], print)
        transfer.tag(images, again, tagged)
        assert (images.manifest(tagged)[1], platforms_of(images, tagged)) == (public.index.digest, ("linux/arm64",))
        layer = public.platforms[1].layers[0].digest
        images.remove(again)
        assert images.has_blob(tagged, layer)
    assert public.platforms[0].digest not in {request.target for request in public.requests}


def test_removing_an_image_with_absent_platforms_frees_its_layers(control, public):
    with registry(control) as images:
        copying.pull(public.image, images, [ARM64], print)
        images.remove(public.image)
        assert not images.has_blob(public.image, public.platforms[1].layers[0].digest)
        with pytest.raises(ApiError, match="was not found on any member"):
            images.put_manifest(public.image, public.index.media_type, public.index.data)


def test_an_image_that_is_pulled_by_digest_gets_a_tag_that_keeps_it(control, public):
    name = parse(f"{public.image.repository}@{public.index.digest}")
    with registry(control) as images:
        copying.pull(name, images, [], print)
        tagged = parse(f"{name.repository}:{name.digest.replace(':', '-')}")
        assert platforms_of(images, tagged) == ("linux/amd64", "linux/arm64")


def test_a_failed_pull_says_what_to_do(control, public, monkeypatch):
    with registry(control) as images:
        with pytest.raises(copying.CopyError, match=r"it has linux/amd64, linux/arm64\n.*--platform"):
            copying.pull(public.image, images, [Platform.parse("linux/s390x")], print)
        monkeypatch.setenv("DOCKER_CONFIG", "/nonexistent")
        with pytest.raises(copying.CopyError, match=f"docker login {public.address}"):
            copying.pull(public.image, images, [AMD64], print)


def test_a_real_registry_accepts_the_push_of_an_image_with_absent_platforms(control, public, tmp_path):
    with registry(control) as images, docker_registry(tmp_path) as url:
        copying.pull(public.image, images, [ARM64], print)
        there = parse(f"{url.removeprefix('http://')}/pushed:2")
        copying.push(public.image, there, images, print)
        images.remove(public.image)
        copying.pull(there, images, [], print)
        assert platforms_of(images, there) == ("linux/arm64",)
        assert images.has_blob(there, public.platforms[1].layers[0].digest)


def test_a_build_uses_a_stand_in_only_offline_or_if_the_registry_is_out_of_reach(control, public, monkeypatch):
    stand_in = made.build([[made.File("/stand-in")]], annotations={STAND_IN: "true"})
    unreachable = parse("127.0.0.1:1/base:1")
    with registry(control) as images:
        push(images, WEB, b"no stand-in")
        for name in (public.image, unreachable):
            for blob in (stand_in.config, *stand_in.layers):
                images.put_blob(name, blob.digest, len(blob.data), [blob.data])
            images.put_manifest(name, OCI, stand_in.manifest.data)
        monkeypatch.setenv("STEERSMAN_OFFLINE", "1")
        assert bases.stand_ins(images, [WEB, public.image]) == [(public.image, True, "")]
        assert public.requests == []
        monkeypatch.delenv("STEERSMAN_OFFLINE")
        assert bases.stand_ins(images, [public.image, unreachable]) == [
            (public.image, False, ""),
            (unreachable, True, "cannot reach 127.0.0.1:1: Connection refused"),
        ]


async def make_leader(plane, member):
    async with plane.client() as client:

        async def leads():
            with suppress(ApiError):
                await client.transfer_leader(member.name)
            return (await client.cluster_status()).leader == member.name

        await until(leads, f"{member.name} leads")


@pytest.mark.release
def test_a_push_survives_a_change_of_leader_between_its_blobs(three):
    name, file, messages = parse("interrupted:v1"), io.BytesIO(), []

    def say(message):
        messages.append(message)
        if len(messages) == 2:
            asyncio.run(make_leader(three, three.members[1]))

    image = noisy_image("interrupted", 100)
    writer = ArchiveWriter(file)
    for blob in (image.manifest, image.config, *image.layers):
        writer.add(blob.digest, len(blob.data), io.BytesIO(blob.data))
    writer.name(name, OCI, image.digest, len(image.manifest.data), json.loads(image.manifest.data))
    writer.finish()
    file.seek(0)
    asyncio.run(make_leader(three, three.members[0]))
    with registry(three, three.members[0]) as images, opened(file) as archive:
        transfer.load(archive, images, [name], say)
        assert layer_of(images, name) == image.layers[0].data
