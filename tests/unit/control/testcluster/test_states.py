"""A store returns to a saved state through new revisions."""

import pytest

from steersman.errors import ApiError
from steersman_control.api.rest.aggregation import MANAGED
from steersman_control.registry import codec
from steersman_control.registry.kinds.apiregistration import API_SERVICES
from steersman_control.store.interface import Delete, Put, Txn
from steersman_control.store.local import LocalStore
from steersman_control.testcluster import states

KEY = "/core/configmaps/shop/settings"
NAMESPACE = "/core/namespaces/shop"


def put(key: str, uid: str = "first", data: str = "saved") -> Put:
    return Put(key, *codec.encode({"metadata": {"name": key.rpartition("/")[2], "uid": uid}, "data": data}))


async def write(store: LocalStore, *changes: Put | Delete) -> None:
    await store.commit([Txn((change,)) for change in changes])


async def events_of_reset(before: list[Put], after: list[Put | Delete]) -> list[tuple[str, str]]:
    store = LocalStore()
    await write(store, *before)
    saved = states.take(store)
    await write(store, *after)
    watch = store.watch("", store.revision)
    await states.restore(store, saved, lambda: None)
    await write(store, Put("/end", b""))
    events = []
    while not events or events[-1].key != "/end":
        events += (await anext(watch)).events
    return [
        ("deleted" if event.deleted else "modified" if event.previous else "added", event.key) for event in events[:-1]
    ]


async def test_a_changed_object_gets_its_old_content_with_a_new_resource_version():
    store = LocalStore()
    await write(store, put(KEY))
    saved = states.take(store)
    await write(store, put(KEY, data="changed"))

    await states.restore(store, saved, lambda: None)

    document = codec.decode_stored(store.peek(KEY).value)
    assert (document["data"], document["metadata"]["resourceVersion"]) == ("saved", str(store.revision))


async def test_an_object_that_was_changed_back_is_not_written():
    assert await events_of_reset([put(KEY)], [put(KEY, data="changed"), put(KEY)]) == []


async def test_an_object_of_the_same_name_is_deleted_before_the_saved_one_returns():
    events = await events_of_reset([put(KEY)], [Delete(KEY), put(KEY, uid="second")])
    assert events == [("deleted", KEY), ("added", KEY)]


async def test_a_namespace_is_deleted_after_its_contents():
    pod = "/core/pods/shop/web"
    assert await events_of_reset([], [put(NAMESPACE), put(pod)]) == [("deleted", pod), ("deleted", NAMESPACE)]


async def test_a_namespace_returns_before_its_contents():
    events = await events_of_reset([put(NAMESPACE), put(KEY)], [Delete(KEY), Delete(NAMESPACE)])
    assert events == [("added", NAMESPACE), ("added", KEY)]


async def test_a_value_that_is_no_object_returns_unchanged():
    store = LocalStore()
    await write(store, Put("/allocations/nodeports/30000", b"shop/web"))
    saved = states.take(store)
    await write(store, Delete("/allocations/nodeports/30000"))

    await states.restore(store, saved, lambda: None)

    assert store.peek("/allocations/nodeports/30000").value == b"shop/web"


@pytest.mark.parametrize(("service", "is_deleted"), [(None, False), ({"name": "metrics"}, True)])
async def test_only_the_api_services_of_local_apis_are_left_to_the_leader(service: dict | None, is_deleted: bool):
    key = f"{API_SERVICES.prefix}v1.example.com"
    document = {"metadata": {"labels": {MANAGED: "true"}}, "spec": {"service": service}}

    events = await events_of_reset([], [Put(key, *codec.encode(document))])

    assert (("deleted", key) in events) == is_deleted


class BusyStore(LocalStore):
    """Another client's write is always ahead of the next `writes` commits."""

    writes = 0

    async def commit(self, txns):
        if self.writes:
            self.writes -= 1
            await super().commit([Txn((put(f"{KEY}-{self.writes}"),))])
        return await super().commit(txns)


async def test_a_write_that_was_under_way_is_undone_too():
    store = BusyStore()
    store.writes = 1

    await states.restore(store, {}, lambda: None)

    assert (store.revision, states.take(store)) == (2, {})


async def test_a_writer_that_undoes_every_reset_is_reported():
    store = BusyStore()
    store.writes = states.MAX_ROUNDS

    with pytest.raises(ApiError, match=f"a client keeps changing {KEY}"):
        await states.restore(store, {}, lambda: None)
