import json

import pytest

from steersman_common.images.errors import RegistryError
from steersman_common.images.manifests import Manifest
from steersman_common.images.platforms import Platform, select


def chosen(machine, *offered):
    """Which of an index's platforms a machine takes; "" is an entry without one."""
    images = {text: Manifest.read(json.dumps({"config": text}).encode()) for text in offered}
    fields = ("os", "architecture", "variant")
    entries = [
        {"digest": image.digest, "platform": dict(zip(fields, text.split("/"), strict=False)) if text else None}
        for text, image in images.items()
    ]
    index = Manifest.read(json.dumps({"manifests": entries}).encode())
    by_digest = {image.digest: image for image in images.values()}
    return select(index, Platform.local(machine), by_digest.get)[-1].document["config"]


@pytest.mark.parametrize(
    ("machine", "best", "others"),
    [
        ("x86_64", "linux/amd64", ("linux/amd64/v4", "linux/amd64/v2", "linux/386", "windows/amd64", "")),
        ("x86_64", "linux/amd64/v1", ("linux/amd64/v3", "unknown/unknown")),
        ("x86_64", "linux/386", ("linux/arm64",)),
        ("AMD64", "linux/x86_64", ("linux/386",)),
        ("aarch64", "linux/arm64/v8", ("linux/arm/v7", "linux/arm64/v9", "linux/amd64")),
        ("arm64", "linux/arm64", ("linux/arm/v8",)),
        ("aarch64", "linux/arm/v7", ("linux/arm/v5", "linux/arm/v6")),
        ("armv7l", "linux/arm", ("linux/arm/v6", "linux/arm64")),
        ("armv6l", "linux/arm/v6", ("linux/arm/v7", "linux/arm/v5")),
        ("riscv64", "", ("linux/amd64",)),
    ],
)
def test_the_best_platform_is_chosen_in_any_order(machine, best, others):
    assert chosen(machine, best, *others) == chosen(machine, *others, best) == best


def test_the_error_lists_the_platforms_without_attestations():
    with pytest.raises(RegistryError, match=r"linux/amd64 in manifest: it has linux/amd64/v3, linux/arm64/v8$"):
        chosen("x86_64", "linux/amd64/v3", "linux/arm64/v8", "unknown/unknown")
