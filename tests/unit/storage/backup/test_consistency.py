"""When the copy of a volume counts as consistent."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from steersman._client.results import ObjectList
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_storage.backup.saving.consistency import Reading, Users, live_reasons
from tests.unit.storage.backup.documents import document


def pod(*claims: str, mount: dict[str, Any] | None = None, source: dict[str, Any] | None = None) -> Pod:
    volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim, **(source or {})}} for claim in claims]
    mounts = [{"name": claim, "mountPath": f"/{claim}", **(mount or {})} for claim in claims]
    spec = {"nodeName": "a", "volumes": volumes, "containers": [{"name": "c", "volumeMounts": mounts}]}
    return Pod.from_dict(document("Pod", "db", spec=spec))


def reading(name: str = "data", moment: str | None = "first", **facts: Any) -> Reading:
    return Reading(name, f"shop/{name}", moment, **facts)


def test_a_frozen_copy_is_consistent_although_a_pod_writes() -> None:
    assert not live_reasons([reading(pods=[pod("data")])])


def test_an_unfrozen_copy_with_a_writer_is_live() -> None:
    assert live_reasons([reading(unfrozen="no space", pods=[pod("data")])]) == {"data": "no space"}


@pytest.mark.parametrize(
    "pods", [[], [pod("log")], [pod("data", mount={"readOnly": True})], [pod("data", source={"readOnly": True})]]
)
def test_an_unfrozen_copy_without_a_writer_is_consistent(pods: list[Pod]) -> None:
    assert not live_reasons([reading(unfrozen="no space", pods=pods)])


def test_an_unfrozen_copy_is_live_if_its_files_changed_without_a_known_pod() -> None:
    assert live_reasons([reading(unfrozen="shared", may_have_changed=True)])


def test_a_failed_hook_spoils_a_frozen_copy() -> None:
    assert live_reasons([reading(pods=[pod("data")], failed_hooks={"db": "exit 1"})]) == {"data": "exit 1"}


def test_volumes_that_were_copied_before_and_after_their_pod_started_are_both_live() -> None:
    readings = [reading(), reading("log", "second", pods=[pod("data", "log")])]
    assert live_reasons(readings).keys() == {"data", "log"}


def test_a_shared_volume_does_not_spoil_the_local_volume_of_its_pod() -> None:
    pods = [pod("data", "files")]
    assert live_reasons([reading(pods=pods), reading("files", None, unfrozen="shared", pods=pods)]).keys() == {"files"}


async def test_a_pod_that_comes_and_goes_during_the_read_is_seen_and_a_broken_watch_is_noticed() -> None:
    ended = asyncio.Event()

    async def watch(*_arguments: object, revision: int) -> AsyncIterator[Mock]:
        assert revision == 7
        yield Mock(object=pod("data"))
        ended.set()
        raise ApiError("Expired", "the revision has been compacted")

    users = Users(Mock(list=AsyncMock(return_value=ObjectList((), 7)), watch=watch), ["shop/data"])
    async with users.watching():
        assert (users.pods, users.is_complete) == ([], True)
        await ended.wait()
        await users.catch_up()
        assert (users.pods, users.is_complete) == ([pod("data")], False)
