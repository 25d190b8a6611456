"""What all nodes are sent is encoded once, and each gets the newest state only."""

from __future__ import annotations

from steersman.v1 import objects_pb2 as pb
from steersman_control.sessions.documents import NamespaceDocument, ServiceDocument
from steersman_control.sessions.shared import SharedState
from tests.unit.control.sessions.plane import unpacked

RANKS = {"Namespace": 0, "Service": 1}


def service(name: str, revision: int = 1) -> ServiceDocument:
    metadata = f'{{"name":"{name}","namespace":"default","uid":"uid-{name}","resourceVersion":"{revision}"}}'
    return ServiceDocument.decode(f'{{"metadata":{metadata}}}')


def note(state: SharedState, *services: ServiceDocument) -> None:
    for one in services:
        assert state.note(("Service", one.key), one)


def events_after(state: SharedState, position: int) -> list[tuple[str, str, int]]:
    """What a session at that position sends its node."""
    events = [event for part in state.after(position) for event in unpacked(part.packed).changes.events]
    return [(pb.WatchEvent.Kind.Name(e.kind), e.object.name, e.object.revision) for e in events]


def test_a_node_hears_of_each_object_once_and_in_its_newest_state() -> None:
    state = SharedState(RANKS)
    note(state, service("a"), service("b"))
    position = state.end
    note(state, service("a", 2), service("a", 3), service("c"))
    assert state.note(("Service", "default/b"), None)
    assert sorted(events_after(state, position)) == [("ADDED", "c", 1), ("DELETED", "b", 0), ("MODIFIED", "a", 3)]
    assert {name for _, name, _ in events_after(state, 0)} == {"a", "c"}, "a new agent is not sent deletions"
    assert events_after(state, state.end) == []


def test_what_says_nothing_new_is_sent_to_no_node() -> None:
    state = SharedState(RANKS)
    note(state, service("a"))
    assert not state.note(("Service", "default/a"), service("a"))
    assert not state.note(("Service", "default/never"), None)
    assert state.end == 1


def test_namespaces_are_sent_before_what_is_in_them() -> None:
    state = SharedState(RANKS)
    note(state, service("a"))
    assert state.note(("Namespace", "default"), NamespaceDocument.decode('{"metadata":{"name":"default","uid":"n"}}'))
    assert [name for _, name, _ in events_after(state, 0)] == ["default", "a"]


def test_sessions_at_one_place_are_sent_the_same_bytes() -> None:
    state = SharedState(RANKS)
    note(state, *(service(f"service-{number}") for number in range(3_000)))
    parts = state.after(0)
    assert len(parts) > 1, "heartbeats get through between them"
    assert [part.packed for part in state.after(0)] == [part.packed for part in parts]
    assert all(one.packed is other.packed for one, other in zip(parts, state.after(0), strict=True))
    assert sum(len(unpacked(part.packed).changes.events) for part in parts) == 3_000


def test_deletions_are_forgotten_when_every_session_has_heard_of_them() -> None:
    state = SharedState(RANKS)
    note(state, service("a"), service("b"))
    state.note(("Service", "default/a"), None)
    position = state.end
    state.note(("Service", "default/b"), None)
    state.forget_deletions(position)
    assert events_after(state, 1) == [("DELETED", "b", 0)]
