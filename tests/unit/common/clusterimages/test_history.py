"""Commands choose the right earlier image of a tag, and say when a workload's tag has changed."""

import pytest
from msgspec.structs import replace

from steersman.errors import ApiError
from steersman_cli.commands.workloads import changed_tags
from steersman_cli.images import reach
from steersman_common.clusterimages.history import ReplacedImage, TagHistory
from steersman_common.images.reference import parse

WEB = parse("web:v1")
A, B, C = (f"sha256:{letter * 64}" for letter in "abc")


def day(number):
    return f"2026-01-0{number}T00:00:00Z"


REBUILT = TagHistory(
    C, "alice", "shop", history=(ReplacedImage(B, day(3), day(5)), ReplacedImage(A, day(1), day(3))), kept=(B, A)
)
ROLLED_BACK = replace(
    REBUILT, digest=B, is_rollback=True, history=(ReplacedImage(C, day(5), day(7)), *REBUILT.history), kept=(C, A)
)


def deployment(*images, created=day(2)):  # noqa: B008
    template = {"spec": {"containers": [{"image": image} for image in images]}}
    metadata = {"name": "web", "namespace": "shop", "creationTimestamp": created}
    return {"kind": "Deployment", "metadata": metadata, "spec": {"template": template}}


async def warnings(monkeypatch, tag, time):
    monkeypatch.setattr(changed_tags, "_histories", lambda *_: {WEB: tag})
    return await changed_tags.since(None, deployment("web:v1"), time)


def test_only_images_without_a_digest_can_change():
    assert reach.tags_of(deployment("web:v1", f"web:v1@{A}", "Not A Name", "docker.io/library/web:v1")) == [WEB]


def test_repeating_a_rollback_does_not_restore_the_bad_image():
    assert [tag.choose(WEB, "") for tag in (REBUILT, ROLLED_BACK)] == [B, B]
    assert [tag.choose(WEB, "bbbb") for tag in (REBUILT, ROLLED_BACK)] == [B, B]


def test_an_unknown_digest_is_refused_with_the_choices():
    with pytest.raises(ApiError, match=r"ffff matches none .* bbbbbbbbbbbb .* aaaaaaaaaaaa"):
        REBUILT.choose(WEB, "ffff")


@pytest.mark.parametrize(("created", "expected"), [(2, "a"), (3, "b"), (4, "b")])
async def test_a_restored_revision_gets_the_command_for_its_own_image(monkeypatch, created, expected):
    (warning,) = await warnings(monkeypatch, REBUILT, day(created))
    assert f"`steer image rollback web:v1 --to {expected * 12} -n shop`" in warning


@pytest.mark.parametrize(("tag", "created"), [(REBUILT, 5), (REBUILT, 6), (ROLLED_BACK, 4)])
async def test_a_revision_that_gets_its_own_image_has_no_warning(monkeypatch, tag, created):
    assert await warnings(monkeypatch, tag, day(created)) == []


async def test_a_change_is_reported_even_if_the_earlier_image_is_gone(monkeypatch):
    (warning,) = await warnings(monkeypatch, replace(REBUILT, kept=()), day(4))
    assert "has changed" in warning
    assert "image rollback" not in warning
