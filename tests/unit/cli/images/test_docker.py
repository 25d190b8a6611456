"""Pushing an image that Docker has built."""

import json
from unittest.mock import MagicMock

import pytest

from steersman.errors import ApiError
from steersman_cli.images.building import docker
from steersman_common.images.manifests import IMAGE_TYPES
from steersman_common.images.reference import parse

NAME = parse("web:v1")
DATA = json.dumps({"config": {"digest": "sha256:config"}, "layers": [{"digest": "sha256:layer"}]}).encode()


def pushes_only_the_manifest(registry, image_id, layer):
    inspected = {"Id": image_id, "Os": "linux", "Architecture": "amd64", "RootFS": {"Layers": [layer]}}
    is_pushed = docker._push_manifest_only(registry, NAME, inspected)
    assert registry.put_manifest.called == is_pushed
    return is_pushed


@pytest.fixture
def registry():
    registry = MagicMock()
    registry.manifest.return_value = IMAGE_TYPES[0], "sha256:manifest", DATA
    return registry


@pytest.mark.parametrize(
    ("image_id", "layer", "is_same"),
    [
        ("sha256:config", "sha256:layer", True),
        ("sha256:manifest", "sha256:uncompressed", True),
        ("sha256:other", "sha256:layer", False),
        ("sha256:config", "sha256:other", False),
    ],
)
def test_only_the_image_that_the_tag_has_is_not_saved(registry, image_id, layer, is_same):
    assert pushes_only_the_manifest(registry, image_id, layer) == is_same


def test_an_image_is_saved_if_the_registry_lacks_a_blob(registry):
    registry.has_blob.return_value = False
    assert not pushes_only_the_manifest(registry, "sha256:config", "sha256:layer")


def test_an_image_with_a_new_name_is_saved(registry):
    registry.manifest.side_effect = ApiError("NotFound", "no such tag")
    assert not pushes_only_the_manifest(registry, "sha256:config", "sha256:layer")
