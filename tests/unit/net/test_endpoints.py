"""The search for a peer's endpoint, against a model of one WireGuard peer."""

from __future__ import annotations

import pytest

from steersman_net.encryption.endpoints import SESSION_S, Endpoints
from steersman_net.kernel.wireguard import Contact

INTERNAL, EXTERNAL, OBSERVED, ROAMED = "10.0.0.1", "203.0.113.1", "198.51.100.1", "198.51.100.200"
STEP_S = 5


class Peer:
    """Sends packets, and completes a handshake every two minutes, while its endpoint is one of `answering`."""

    def __init__(self, candidates, answering) -> None:
        self.candidates, self.answering = candidates, answering
        self.contact = Contact(candidates[0], 0)
        self.search, self.now, self.changes, self.reads = Endpoints(), 1000, [], 0

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds / STEP_S)):
            self.now += STEP_S
            if self.contact.endpoint in self.answering:
                self.contact = self.contact._replace(received_bytes=self.now)
                if self.now - self.contact.handshake >= 120:
                    self.contact = self.contact._replace(handshake=self.now)
            if self.search.is_due({"key": self.candidates}, self.now):
                self.reads += 1
                changes = self.search.advance({"key": self.candidates}, {"key": self.contact}, self.now, self.now)
                for address in changes.values():
                    self.contact = self.contact._replace(endpoint=address)
                    self.changes.append(address)


@pytest.mark.parametrize("answering", [INTERNAL, EXTERNAL, OBSERVED])
def test_the_answering_candidate_is_found_within_half_a_minute_and_kept(answering):
    peer = Peer((INTERNAL, EXTERNAL, OBSERVED), {answering})
    peer.run(30)
    assert peer.contact.handshake
    changes = list(peer.changes)
    peer.run(3600)
    assert (peer.contact.endpoint, peer.changes) == (answering, changes)


def test_a_peer_that_connects_from_an_unknown_address_is_left_alone():
    peer = Peer((INTERNAL, OBSERVED), {ROAMED})
    peer.contact = Contact(ROAMED, 0)
    peer.run(3600)
    assert peer.changes == []


def test_the_search_resumes_when_the_session_has_ended():
    peer = Peer((INTERNAL, EXTERNAL), {INTERNAL})
    peer.run(600)
    peer.answering = {EXTERNAL}
    peer.run(SESSION_S + 60)
    assert peer.changes == [EXTERNAL]


def test_an_own_address_that_the_node_has_left_is_replaced_once():
    peer = Peer((EXTERNAL,), {EXTERNAL, INTERNAL})
    peer.run(300)
    peer.candidates = (INTERNAL,)
    peer.run(300)
    assert peer.changes == [INTERNAL]


def test_a_working_endpoint_stays_when_the_agent_connects_through_another_uplink():
    peer = Peer((INTERNAL, OBSERVED), {OBSERVED})
    peer.run(300)
    peer.candidates, peer.changes = (INTERNAL, ROAMED), []
    peer.run(300)
    assert peer.changes == []


def test_the_search_does_not_stop_at_an_address_that_is_no_longer_published():
    peer = Peer((INTERNAL, OBSERVED), set())
    peer.run(3 * STEP_S)
    assert peer.contact.endpoint == OBSERVED
    peer.candidates = (INTERNAL,)
    peer.run(30)
    assert peer.contact.endpoint == INTERNAL


def test_a_silent_neighbour_that_has_moved_behind_another_router_is_found_within_a_minute():
    peer = Peer((INTERNAL,), {INTERNAL})
    peer.run(STEP_S)
    peer.candidates, peer.answering = (INTERNAL, EXTERNAL), {EXTERNAL}
    peer.run(60)
    assert peer.changes == [EXTERNAL]


def test_a_working_endpoint_stays_when_the_node_gains_an_address():
    peer = Peer((INTERNAL, OBSERVED), {ROAMED})
    peer.contact = Contact(ROAMED, 0)
    peer.run(300)
    peer.candidates = (INTERNAL, EXTERNAL, OBSERVED)
    peer.run(300)
    assert peer.changes == []


def test_a_working_endpoint_stays_when_it_is_merely_no_longer_published():
    peer = Peer((INTERNAL, OBSERVED), {OBSERVED})
    peer.run(300)
    peer.candidates, peer.changes = (INTERNAL,), []
    peer.run(300)
    assert peer.changes == []


def test_an_old_handshake_is_no_session_for_a_restarted_agent():
    peer = Peer((INTERNAL, EXTERNAL), {EXTERNAL})
    peer.contact = Contact(ROAMED, peer.now - 600)
    peer.run(30)
    assert peer.contact.endpoint == EXTERNAL


def test_a_node_that_returns_with_another_public_address_is_found_within_a_minute():
    peer = Peer((INTERNAL, EXTERNAL), {EXTERNAL})
    peer.run(30)
    peer.search.advance({}, {"key": peer.contact}, peer.now, peer.now)
    peer.candidates, peer.answering = (INTERNAL, ROAMED), {ROAMED}
    peer.run(60)
    assert peer.contact.endpoint == ROAMED


def test_an_ended_session_does_not_return_when_the_search_stops():
    peer = Peer((INTERNAL,), {ROAMED})
    peer.contact = Contact(ROAMED, 0)
    peer.run(300)
    assert peer.search.has_session("key", peer.now)
    peer.answering = set()
    peer.run(600)
    assert not peer.search.has_session("key", peer.now)


def test_peers_with_one_address_are_not_read_again():
    peer = Peer((INTERNAL,), {INTERNAL})
    peer.run(3600)
    assert peer.reads == 1
