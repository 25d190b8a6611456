import json

import pytest

from steersman_control.images.manifests import DOCKER_MANIFEST, OCI_INDEX, OCI_MANIFEST, ManifestError, read


def test_an_image_names_its_configuration_and_layers():
    layers = [{"digest": "sha256:b", "size": 2}, {"digest": "sha256:c", "size": 3, "urls": ["https://example.com"]}]
    manifest = read(
        json.dumps({"config": {"digest": "sha256:a", "size": 1}, "layers": layers}).encode(), DOCKER_MANIFEST
    )
    assert manifest == (DOCKER_MANIFEST, (), ("sha256:a", "sha256:b"), 3, ())


def test_an_index_names_manifests_by_platform():
    entries = [
        {"digest": "sha256:a", "platform": {"os": "linux", "architecture": "arm", "variant": "v7"}},
        {"digest": "sha256:b", "platform": {"os": "unknown", "architecture": "unknown"}},
    ]
    manifest = read(json.dumps({"manifests": entries}).encode())
    assert manifest == (OCI_INDEX, ("sha256:a", "sha256:b"), (), 0, ("linux/arm/v7", ""))


@pytest.mark.parametrize("data", [b"", b"[]", b"{}", b'{"config": {}, "layers": 3}'])
def test_anything_else_is_no_manifest(data):
    with pytest.raises(ManifestError):
        read(data, OCI_MANIFEST)
