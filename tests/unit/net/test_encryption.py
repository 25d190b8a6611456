"""Key rotation, with a table of handshakes in place of the kernel. tests/integration/net/test_guest.py uses the real one."""

from __future__ import annotations

import random
import threading
from itertools import permutations
from pathlib import Path

import pytest

from steersman.clock import ManualClock
from steersman.types import Node
from steersman_common.checks.findings import Status
from steersman_common.checks.health import judge_encryption
from steersman_common.network import podencryption
from steersman_common.network.nat import Addresses
from steersman_common.network.podencryption import PublicKeys, published_keys
from steersman_net.encryption import keeper, keys, rotation
from steersman_net.encryption.keeper import Encryption
from steersman_net.kernel import wireguard
from steersman_net.plan import TUNNEL, WIREGUARD_LINKS, Link, Peer, Route, Underlay, desired
from steersman_net.view import HostNetwork, Protection
from tests.support.conditions import with_fields
from tests.support.patience import PATIENCE_S, wait_until

ON = Protection(encrypt=True, key_rotation_s=60)


def node(name: str, status: keeper.EncryptionStatus | None) -> Node:
    conditions = [{"type": "Ready", "status": "True"}]
    if status is not None:
        conditions.append({"type": podencryption.CONDITION, "status": "True", "reason": status.reason})
    document = {"metadata": {"name": name}, "status": {"conditions": conditions}}
    return Node.from_dict(with_fields(document, status and status.fields))


class KeyExchange:
    """Nodes that each have their own, possibly outdated, view of the others' keys."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock = ManualClock()
        self.nodes: dict[str, Encryption] = {}
        self.views: dict[str, dict[str, Peer]] = {name: {} for name in "abc"}
        self.closed_links: set[str] = set()
        monkeypatch.setattr(keeper, "SAVE_WAIT_S", PATIENCE_S)
        monkeypatch.setattr(wireguard, "is_available", lambda: True)
        monkeypatch.setattr(wireguard, "contacts", self._contacts)
        for name in self.views:
            (directory / name).mkdir()
            self.nodes[name] = Encryption(HostNetwork(name, "", state_dir=str(directory / name)), self.clock)
            self.nodes[name].update(ON, None)
        for learner, subject in permutations(self.nodes, 2):
            self.learn(learner, subject)

    def keys(self, name: str) -> PublicKeys:
        return published_keys(node(name, self.nodes[name].status))

    def learn(self, learner: str, subject: str) -> None:
        self.views[learner][subject] = Peer("", "", self.keys(subject))

    def connected(self, first: str, second: str, link: str) -> bool:
        number = WIREGUARD_LINKS.index(link)
        return link not in self.closed_links and all(
            self.views[learner][subject].keys.keys[number] == self.keys(subject).keys[number]
            for learner, subject in ((first, second), (second, first))
        )

    def _contacts(self, link: str, own_key: str) -> dict[str, wireguard.Contact]:
        name = next(name for name in self.nodes if own_key in self.keys(name).keys)
        peers = [peer for peer in self.views[name] if self.connected(name, peer, link)]
        return {self.keys(peer).keys[WIREGUARD_LINKS.index(link)]: wireguard.Contact("", 1) for peer in peers}

    def run(self, rounds: int, learning_chance: float = 1.0) -> None:
        """After every step of every node, each node must still send on a link that works."""
        chance = random.Random(1)
        for _ in range(rounds):
            self.clock.advance(5)
            for name, encryption in self.nodes.items():
                encryption.update(ON, self.views[name])
                for sender, receiver in permutations(self.nodes, 2):
                    if chance.random() < learning_chance:
                        self.learn(sender, receiver)
                    link = self.nodes[sender].routed(self.views[sender])[receiver].link
                    assert self.connected(sender, receiver, link)


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> KeyExchange:
    return KeyExchange(tmp_path, monkeypatch)


@pytest.mark.parametrize("learning_chance", [1.0, 0.05])
def test_rotation_never_breaks_a_path_however_late_nodes_learn_of_new_keys(cluster, learning_chance):
    cluster.run(150, learning_chance)
    assert all(3 <= cluster.keys(name).generation <= 150 * 5 / 60 for name in cluster.nodes)


def test_a_stalled_disk_delays_the_new_keys_but_no_update(cluster, monkeypatch):
    responds = threading.Event()
    savers = []

    def save(_path, _keys):
        assert threading.current_thread() is not threading.main_thread()
        savers.append(threading.current_thread())
        responds.wait(PATIENCE_S)

    monkeypatch.setattr(keys, "save", save)
    monkeypatch.setattr(keeper, "SAVE_WAIT_S", 0)
    cluster.run(30)
    assert cluster.keys("a").generation == 0
    responds.set()
    for saver in savers:
        saver.join()
    cluster.run(1)
    assert cluster.keys("a").generation == 1


def test_a_stalled_disk_delays_no_update_while_encryption_is_turned_on(tmp_path, monkeypatch):
    responds = threading.Event()
    savers = []

    def save(_path, _keys):
        assert threading.current_thread() is not threading.main_thread()
        savers.append(threading.current_thread())
        responds.wait(PATIENCE_S)

    monkeypatch.setattr(keys, "save", save)
    monkeypatch.setattr(keeper, "SAVE_WAIT_S", 0)
    monkeypatch.setattr(wireguard, "is_available", lambda: True)
    encryption = Encryption(HostNetwork("a", "", state_dir=str(tmp_path)), ManualClock())
    encryption.update(ON, None)
    responds.set()
    wait_until(lambda: savers)
    savers[0].join()
    assert encryption.status.reason == podencryption.ENCRYPTING


def test_a_closed_port_blocks_the_rotation_and_is_reported(cluster):
    cluster.closed_links.add("st-wg1")
    cluster.run(60)
    status = cluster.nodes["a"].status
    assert (cluster.keys("a").generation, status.reason) == (1, podencryption.ROTATION_BLOCKED)
    (finding,) = judge_encryption([node("a", status)])
    assert finding.status == Status.WARNING
    assert "no handshake with b, c has used the newest keys: allow UDP ports 8473 and 8474" in finding.message


@pytest.mark.parametrize("were_connected", [False, True])
def test_two_nodes_behind_different_nats_do_not_stop_the_rotation(cluster, monkeypatch, were_connected):
    addresses = {
        "a": Addresses("a", "203.0.113.1"),
        "b": Addresses("b", "192.168.1.10", observed="198.51.100.1"),
        "c": Addresses("c", "192.168.2.10", observed="198.51.100.2"),
    }
    first_keys = {key for name in "bc" for key in cluster.keys(name).keys} if were_connected else set()

    def contacts(link, own_key, all_contacts=wireguard.contacts):
        """The kernel remembers the last handshake of b and c, until one of their keys changes."""
        keys_of_a = cluster.keys("a").keys
        return {
            key: contact
            for key, contact in all_contacts(link, own_key).items()
            if key in keys_of_a or own_key in keys_of_a or {key, own_key} <= first_keys
        }

    monkeypatch.setattr(wireguard, "contacts", contacts)
    monkeypatch.setattr(wireguard, "set_endpoint", lambda *_: None)
    for _ in range(80):
        cluster.clock.advance(5)
        for name, encryption in cluster.nodes.items():
            peers = {other: Peer("", "", cluster.keys(other), addresses=addresses[other]) for other in addresses}
            cluster.views[name] = {other: peer for other, peer in peers.items() if other != name}
            encryption.routed(peers)
            encryption.update(ON, peers)
    assert all(cluster.keys(name).generation >= 3 for name in cluster.nodes)


def test_a_node_that_missed_rotations_keeps_its_keys_on_their_links():
    assert [rotation.caught_up(2, highest) for highest in (0, 2, 3, 4, 9)] == [2, 2, 2, 4, 8]


def test_a_node_without_keys_or_with_copied_keys_gets_no_route(cluster):
    peers = {**cluster.views["a"], "copy": cluster.views["a"]["b"], "old": Peer("", "")}
    assert cluster.nodes["a"].routed(peers).keys() == {"b", "c"}
    assert judge_encryption([node("old", None)]) == []
    (finding,) = judge_encryption([node("a", cluster.nodes["a"].status), node("old", None)])
    assert (finding.status, finding.message.partition(",")[0]) == (Status.ERROR, "old: no WireGuard keys")


def test_keys_are_kept_unless_the_file_is_damaged_or_another_nodes(tmp_path):
    file = tmp_path / keeper.KEY_FILE
    first = keys.create("a", 0)
    keys.save(file, first)
    assert keys.load(file, "a") == first
    assert keys.load(file, "b") is None
    file.write_text('{"node": "a", "generation": 0, "created": 0, "keys": ["", ""]}')
    assert keys.load(file, "a") is None


def test_the_first_keys_survive_a_restart(cluster, tmp_path):
    restarted = Encryption(HostNetwork("a", "", state_dir=str(tmp_path / "a")), cluster.clock)
    restarted.update(ON, None)
    assert restarted.own_keys == cluster.nodes["a"].own_keys


def test_an_encrypted_plan_has_no_vxlan_fits_the_underlay_and_prints_no_private_key(cluster):
    own_keys = cluster.nodes["a"].own_keys
    items = desired(HostNetwork("a", "192.0.2.1"), "10.244.1.0/24", Underlay("eth1", 1450), {}, {}, own_keys).values()
    assert {(item.name, item.mtu) for item in items if isinstance(item, Link)} == {
        (name, 1390) for name in ("st-br0", *WIREGUARD_LINKS)
    }
    assert Route("10.244.0.0/16", "") in items
    assert all(item.link != TUNNEL for item in items)
    assert repr(own_keys[0].private) not in repr(items)
