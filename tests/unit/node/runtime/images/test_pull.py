import hashlib
import json

from steersman_common.images.manifests import Manifest
from steersman_node.runtime.images.pull import describe
from steersman_node.runtime.images.unpack import chain_ids


def test_chain_ids_are_those_of_the_image_specification():
    a, b, c = (f"sha256:{letter * 64}" for letter in "abc")
    second = f"sha256:{hashlib.sha256(f'{a} {b}'.encode()).hexdigest()}"
    third = f"sha256:{hashlib.sha256(f'{second} {c}'.encode()).hexdigest()}"
    assert chain_ids([a, b, c]) == [a, second, third]
    assert chain_ids([]) == []


def test_a_bare_configuration_is_an_image_too():
    manifest = {"config": {"digest": "c", "size": 10}, "layers": [{"digest": "l", "size": 32}]}
    image = describe(
        "n", [Manifest.read(json.dumps(manifest).encode())], {"config": None, "rootfs": {"diff_ids": ["sha256:1"]}}
    )
    assert (image.size_bytes, image.chain_id, image.entrypoint, image.user) == (42, "sha256:1", (), "")
