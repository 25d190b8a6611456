"""Watches and caches when their streams fail or stay silent."""

import asyncio

import pytest

from steersman import ApiError, AsyncClient, Cache
from steersman._client import watches
from steersman.errors import expired, unavailable
from steersman.types import Pod

FORBIDDEN = ApiError("Forbidden", "pods is forbidden")


@pytest.mark.parametrize(("error", "synced"), [(expired("compacted"), True), (unavailable("broken"), False)])
async def test_a_watch_that_lists_again_reports_only_the_differences(scripted, make, error, synced):
    def added(name, revision, uid=""):
        event = make.change("ADDED", make.pod(name, revision))
        event.object.uid = uid
        return event

    transport = scripted(
        [
            make.response(
                4, added("same", 1), added("changed", 2), added("gone", 3), added("replaced", 4), synced=synced
            ),
            error,
        ],
        [make.response(9, added("same", 1), synced=False), unavailable("broken")],
        [
            make.response(9, added("same", 1), synced=False),
            make.response(9, added("changed", 7), added("replaced", 8, "new")),
            FORBIDDEN,
        ],
    )
    watch = AsyncClient(transport).watch(Pod)
    events = [await anext(watch) for _ in range(8)]
    assert [f"{event.type} {event.object.name}" for event in events[4:]] == [
        "DELETED gone",
        "DELETED replaced",
        "MODIFIED changed",
        "ADDED replaced",
    ]
    with pytest.raises(ApiError, match="forbidden"):
        await anext(watch)


async def test_a_watch_from_a_revision_never_skips_changes(scripted):
    with pytest.raises(ApiError, match="compacted"):
        await anext(AsyncClient(scripted([expired("compacted")])).watch(Pod, revision=3))


async def test_a_long_outage_is_logged_once(scripted, make, monkeypatch, caplog):
    monkeypatch.setattr(watches, "RESUME_BACKOFF_S", (0,))
    transport = scripted(
        *[[unavailable("no connection")]] * 40, [make.response(1, make.change("ADDED", make.pod("a", 1)))]
    )
    await anext(AsyncClient(transport).watch(Pod))
    assert caplog.text.count("no connection") == 1


async def test_silence_ends_at_the_timeout(scripted):
    client = AsyncClient(scripted())
    with pytest.raises(TimeoutError, match="watching pods"):
        await anext(client.watch(Pod, timeout=0.01))
    with pytest.raises(TimeoutError, match="cache of Pod"):
        await Cache(client, Pod).synced(timeout=0.01)


def test_a_cache_refuses_the_name_of_a_kind(scripted):
    with pytest.raises(TypeError, match="resource='widgets'"):
        Cache(AsyncClient(scripted()), "widgets")


async def test_a_caches_error_reaches_current_and_later_waiters(scripted):
    cache = Cache(AsyncClient(scripted([FORBIDDEN])), Pod)
    results = await asyncio.gather(
        cache.synced(), cache.reached(5), cache.run(), cache.synced(), return_exceptions=True
    )
    assert results == [FORBIDDEN] * 4


@pytest.mark.parametrize("responses", [0, 1])
async def test_a_cache_as_a_context_raises_its_error(scripted, make, responses):
    with pytest.raises(ApiError, match="forbidden"):
        async with Cache(AsyncClient(scripted([make.response(1)] * responses + [FORBIDDEN])), Pod) as cache:
            assert cache.is_synced


async def test_a_watch_without_objects_also_lists_again(scripted, make):
    transport = scripted(
        [make.response(1), expired("compacted")], [make.response(9, make.change("ADDED", make.pod("a", 7)))]
    )
    assert (await anext(AsyncClient(transport).watch(Pod))).revision == 7
    assert transport.watched_from == [0, 0]
