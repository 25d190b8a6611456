"""An image on a node is used only by the pods that could have pulled it."""

import asyncio
import json
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from steersman_lab.images import Blob, BuiltImage
from steersman_node.runtime.images import unpack
from steersman_node.runtime.images.imagecache import ImageCache
from steersman_node.runtime.interface import INVALID_IMAGE_NAME, ImageUser, PullSecret, RegistryAuth, RuntimeFailure
from tests.integration.registries import Certificates, MockRegistry, noisy_image

LOGIN, WRONG = RegistryAuth("jo", "secret"), RegistryAuth("jo", "guess")
OWNER = ImageUser("shop", (PullSecret("uid-0", WRONG), PullSecret("uid-1", LOGIN)))
STRANGER = ImageUser("bank")


@pytest.fixture
def private():
    with MockRegistry() as mock:
        mock.scheme = "basic"
        yield mock


async def restarted(bench, **settings):
    await bench.again(**settings)
    await bench.runtime.start()
    return bench.runtime


async def test_a_cached_private_image_needs_the_login_or_the_secret_that_pulled_it(bench, private):
    name = private.add("1", noisy_image("needs a login", 10))
    image = await bench.runtime.pull(name, [WRONG, LOGIN], user=OWNER)
    node = await restarted(bench)
    same_login = ImageUser("bank", (PullSecret("uid-2", LOGIN),))
    rotated_secret = ImageUser("shop", (PullSecret("uid-1", RegistryAuth("jo", "new")),))
    for user in (OWNER, same_login, rotated_secret, ImageUser("shop", last_run=image.repo_digest)):
        assert await node.image(name, user) == image
    for user in (STRANGER, ImageUser("shop"), ImageUser("bank", (PullSecret("uid-0", WRONG),))):
        assert await node.image(name, user) is None
    with pytest.raises(RuntimeFailure, match="HTTP 401"):
        await node.pull(name, user=STRANGER)

    private.scheme = ""
    private.requests.clear()
    await node.pull(name, user=STRANGER)
    assert private.asked("GET", "blobs") == []
    await node.pull(name, [LOGIN], user=OWNER)
    assert await (await restarted(bench)).image(name, ImageUser("other")) == image


async def test_the_nodes_own_login_and_other_names_of_the_same_content_stay_open_to_all_pods(bench, private):
    content = noisy_image("for all pods", 10)
    shared, restricted = private.add("shared", content), private.add("restricted", content)
    await bench.runtime.pull(shared, [LOGIN], user=ImageUser("shop"))
    await bench.runtime.pull(restricted, [LOGIN], user=OWNER)
    assert await bench.runtime.image(shared, STRANGER) is not None
    assert await bench.runtime.image(restricted, STRANGER) is None


@pytest.mark.parametrize("known", ["manifest digest", "manifest", "layer", "diff ID"])
async def test_another_registry_cannot_name_the_content_of_a_private_image(bench, private, tmp_path, known):
    node, secret, decoy = (
        await restarted(bench, cache=ImageCache(tmp_path)),
        noisy_image(known, 10),
        noisy_image("x", 10),
    )
    await node.pull(private.add("1", secret), [LOGIN], user=OWNER)
    with MockRegistry() as other:
        if known == "diff ID":
            config = replace(secret.config, data=secret.config.data + b" ")
            document = json.loads(decoy.manifest.data) | {"config": config.descriptor}
            manifest = Blob(decoy.manifest.media_type, json.dumps(document).encode())
            name = other.add("1", BuiltImage(manifest, config, decoy.layers))
        else:
            name = other.add("1", secret.manifest, *[secret.config] * (known == "layer"))
        if known == "manifest digest":
            other.habit = lambda exchange: exchange.command == "GET" and (exchange.refuse(404, "UNKNOWN") or True)
        with pytest.raises(RuntimeFailure, match=r"unpacks to|HTTP 404"):
            await node.pull(name, user=STRANGER)
        other.habit = lambda _exchange: False
        assert (await node.pull(other.add("1", secret), user=STRANGER)).digest == secret.digest


@pytest.mark.parametrize("known", ["layer", "diff ID"])
async def test_private_layers_that_no_image_lists_stay_private_after_a_restart(bench, private, known):
    """A failed pull keeps its layers, as a running container keeps those of a replaced or removed image."""
    secret, decoy = noisy_image(f"left behind: {known}", 10), noisy_image("y", 10)
    with pytest.MonkeyPatch.context() as patch, pytest.raises(asyncio.CancelledError):  # noqa: PT012
        patch.setattr(unpack._Pull, "_save_image_record", AsyncMock(side_effect=asyncio.CancelledError))
        await bench.runtime.pull(private.add("1", secret), [LOGIN], user=OWNER)
    node = await restarted(bench)
    with MockRegistry() as other:
        name = other.add("1", secret.manifest, secret.config)
        if known == "diff ID":
            document = json.loads(decoy.manifest.data) | {"config": secret.config.descriptor}
            manifest = Blob(decoy.manifest.media_type, json.dumps(document).encode())
            name = other.add("2", BuiltImage(manifest, secret.config, decoy.layers))
        with pytest.raises(RuntimeFailure, match=r"unpacks to|HTTP 404"):
            await node.pull(name, user=STRANGER)
    private.requests.clear()
    await node.pull(private.add("1", secret), [LOGIN], user=OWNER)
    assert private.asked("GET", "blobs") == [], "the owner continues its pull"


async def test_a_namespaces_image_is_found_only_for_its_pods_and_only_while_the_cluster_has_it(bench, tmp_path):
    certificates, shop = Certificates(tmp_path), ImageUser("shop")
    own, public_image = noisy_image("the shop's", 10), noisy_image("everyone's", 10)
    with MockRegistry() as public, MockRegistry(certificates.server()) as member:
        member.habit = lambda exchange: (
            "/v2/shop.ns." not in exchange.path and (exchange.refuse(404, "UNKNOWN") or True)
        )
        node, name = await restarted(bench), public.add("1", public_image)
        node.use_cluster_images(lambda: [member.address], certificates.client)
        await node.pull(name, user=shop)
        member.add("1", own)
        assert (await node.is_outdated(name, shop), await node.is_outdated(name, STRANGER)) == (True, False)
        image = await node.pull(name, user=shop)
        assert (image.digest, await node.image(name, shop), await node.is_outdated(name, shop)) == (
            own.digest,
            image,
            False,
        )
        assert (await node.image(name, STRANGER)).digest == public_image.digest
        with pytest.raises(RuntimeFailure) as caught:
            await node.image(image.name, STRANGER)
        assert caught.value.reason == INVALID_IMAGE_NAME

        member.content.clear()
        assert (await node.image(name, shop)).digest == public_image.digest
        assert await node.image(name, replace(shop, last_run=image.repo_digest)) == image
