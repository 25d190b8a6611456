"""Holds this node's encryption state: its keys, the handshakes that it has seen, and the condition that it reports."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from concurrent import futures
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import msgspec

from steersman.clock import Clock
from steersman_common.network import nat
from steersman_common.network.podencryption import (
    ENCRYPTING,
    ROTATION_BLOCKED,
    UNAVAILABLE,
    PodTrafficEncrypted,
    PublicKeys,
)
from steersman_net.encryption import keys, rotation
from steersman_net.encryption.endpoints import Endpoints
from steersman_net.kernel import wireguard
from steersman_net.plan import WIREGUARD_LINKS, Peer, WireGuardKey
from steersman_net.view import HostNetwork, Protection

log = logging.getLogger(__name__)

KEY_FILE: Final = "wireguard-keys.json"
# The delay between the last handshake and replacing the older key. Peers have moved their routes by then.
SETTLE_S: Final = 30.0
BLOCKED_S: Final = 120.0  # after waiting this long for a peer, the condition reports a blocked rotation
SAVE_WAIT_S: Final = 0.5  # Service rules wait meanwhile, so a slower save is left to a later update
MAX_NAMES: Final = 3  # the most node names in the condition's message


@dataclass(frozen=True, slots=True)
class EncryptionStatus:
    """The node's condition PodTrafficEncrypted."""

    reason: str
    message: str
    fields: PodTrafficEncrypted | None = None

    @property
    def works(self) -> bool:
        return self.reason != UNAVAILABLE


class Encryption:
    """Manages this node's WireGuard keys and their rotation.

    `update` blocks, and must run in the host's network namespace. No other method may run at the same time.

    Attributes:
        status: the node's condition. None while the cluster does not encrypt.
        own_keys: the key pairs for `steersman_net.plan`. None while the cluster does not encrypt, and empty if this node cannot.
    """

    def __init__(self, host: HostNetwork, clock: Clock) -> None:
        self.status: EncryptionStatus | None = None
        self.own_keys: tuple[WireGuardKey, ...] | None = None
        self._node = host.node_name
        self._file = Path(host.state_dir, KEY_FILE)
        self._clock = clock
        self._keys: tuple[keys.PrivateKeys, PublicKeys] | None = None
        self._saving: tuple[keys.PrivateKeys, futures.Future[None]] | None = None
        self._handshakes: set[rotation.Handshake] = set()
        self._addresses: nat.Addresses | None = None  # this node's
        self._searches = [Endpoints() for _ in WIREGUARD_LINKS]
        self._answered_at: dict[str, str] = {}  # by node: the endpoint to begin with, when a key or a range changes
        self._lagging: list[str] | None = None
        self._since = 0.0  # when `_lagging` last became empty or stopped being empty

    def routed(self, peers: Mapping[str, Peer]) -> dict[str, Peer]:
        """The peers that can be reached, each with the link to send on."""
        if this_node := peers.get(self._node):
            self._addresses = this_node.addresses
        if self._keys is None:
            return dict(peers) if self.own_keys is None else {}
        public_keys = self._keys[1]
        return {
            name: replace(
                peers[name],
                link=WIREGUARD_LINKS[rotation.interface_for(public_keys.generation, published, self._handshakes)],
                endpoint=self._last_endpoint(name, peers[name]),
            )
            for name, published in self._published(public_keys, peers).items()
        }

    def _candidates(self, peer: Peer) -> tuple[str, ...]:
        return peer.addresses.endpoints(self._addresses) if peer.addresses and self._addresses else (peer.address,)

    def _last_endpoint(self, name: str, peer: Peer) -> str:
        endpoint = self._answered_at.get(name, "")
        return endpoint if endpoint in self._candidates(peer) else ""

    def update(self, protection: Protection, ready_peers: Mapping[str, Peer] | None) -> None:
        """Follow the cluster's settings, and rotate a key if that is due. `ready_peers` is None while they are unknown."""
        if not protection.encrypt:
            if self.own_keys is not None:
                log.warning("the control plane has turned off the encryption of pod traffic")
            if self._saving is not None:  # or it would bring the file back
                futures.wait([self._saving[1]])
            self.status = self.own_keys = self._keys = self._saving = None
            if self._file.exists():  # deleting even a missing file waits for a frozen file system
                self._file.unlink()
            return
        if self._keys is None and (obstacle := self._load_keys()):
            message = f"the cluster encrypts pod traffic, but {obstacle}"
            if self.status is None or self.status.message != message:
                log.error("refusing to exchange pod traffic with other nodes: %s", message)
            self.status, self.own_keys = EncryptionStatus(UNAVAILABLE, message), ()
            return
        assert self._keys is not None
        problem = ""
        if ready_peers is not None:
            published = self._published(self._keys[1], ready_peers)
            self._follow_peers(published, ready_peers)
            connected = {
                name: node_keys
                for name, node_keys in published.items()
                if not self._is_kept_apart(ready_peers[name], node_keys)
            }
            problem = self._rotate(connected, protection.key_rotation_s)
        message = f"{self._keys[1]}; {problem}" if problem else str(self._keys[1])
        fields = PodTrafficEncrypted(*self._keys[1], problem)
        self.status = EncryptionStatus(ROTATION_BLOCKED if problem else ENCRYPTING, message, fields)

    def _load_keys(self) -> str:
        """Return why this node cannot encrypt, or "" once it has its keys."""
        if not wireguard.is_available():
            return f"this node's kernel has no WireGuard: {wireguard.HOW_TO_GET}"
        try:
            self._use(keys.load(self._file, self._node) or self._create_keys())
        except OSError as error:
            return f"this node cannot store its keys in {self._file}: {error.strerror}"
        return ""

    def _create_keys(self) -> keys.PrivateKeys:
        """Return the first keys, even if the disk is still saving them: a crash then only needs new ones. Raises OSError."""
        private = keys.create(self._node, self._clock.now().timestamp())
        saved = self._start_saving(private)
        if saved.done():
            self._saving = None
            saved.result()
        return private

    def _use(self, private: keys.PrivateKeys) -> None:
        public = private.public()
        before = self._keys[1].keys if self._keys else ("", "")
        self._handshakes = {(number, key) for number, key in self._handshakes if before[number] == public.keys[number]}
        self._keys, self._lagging = (private, public), None
        self.own_keys = tuple(WireGuardKey(*pair) for pair in zip(public.keys, private.keys, strict=True))

    def _published(self, own: PublicKeys, peers: Mapping[str, Peer]) -> dict[str, PublicKeys]:
        published = {name: peer.keys for name, peer in peers.items() if peer.keys and name != self._node}
        return rotation.without_duplicates(own, published)

    def _follow_peers(self, published: Mapping[str, PublicKeys], peers: Mapping[str, Peer]) -> None:
        """Note the peers' handshakes, and try another endpoint for those that do not answer."""
        assert self._keys is not None
        now = self._clock.monotonic()
        self._answered_at = {name: ip for name, ip in self._answered_at.items() if name in published}
        for number, (link, search) in enumerate(zip(WIREGUARD_LINKS, self._searches, strict=True)):
            names = {node_keys.keys[number]: name for name, node_keys in published.items()}
            candidates = {key: self._candidates(peers[name]) for key, name in names.items()}
            if all((number, key) in self._handshakes for key in names) and not search.is_due(candidates, now):
                continue
            contacts = wireguard.contacts(link, self._keys[1].keys[number])
            answered = {key: contact.endpoint for key, contact in contacts.items() if contact.handshake}
            self._handshakes = {pair for pair in self._handshakes if pair[0] != number}
            self._handshakes |= {(number, key) for key in answered}
            self._answered_at |= {names[key]: endpoint for key, endpoint in answered.items() if key in names}
            for key, address in search.advance(candidates, contacts, now, self._clock.now().timestamp()).items():
                log.debug("trying %s at %s on %s", names[key], address, link)
                wireguard.set_endpoint(link, key, address)

    def _is_kept_apart(self, peer: Peer, peer_keys: PublicKeys) -> bool:
        """Whether NAT explains why a peer does not answer. It needs no key, and must not stop everyone's rotation."""
        now = self._clock.monotonic()
        is_heard = any(search.has_session(key, now) for search, key in zip(self._searches, peer_keys.keys, strict=True))
        if is_heard or not (peer.addresses and self._addresses):
            return False
        return nat.obstacle_between(self._addresses, peer.addresses, encrypted=True) is not None

    def _rotate(self, peers: Mapping[str, PublicKeys], period_s: float) -> str:
        """Take the next step of the rotation, if there is one. Return what blocks it, or ""."""
        assert self._keys is not None
        private, public_keys = self._keys
        if self._saving is not None:
            return self._use_if_saved(*self._saving)
        lagging = rotation.lagging(public_keys.generation, peers, self._handshakes)
        if self._lagging is None or bool(lagging) != bool(self._lagging):
            self._since = self._clock.monotonic()
        self._lagging = lagging
        waited_s, now = self._clock.monotonic() - self._since, self._clock.now().timestamp()
        highest = max((peer.generation for peer in peers.values()), default=0)
        # The key's age is taken as an absolute value, because the clock may have been set back.
        due = highest > public_keys.generation or abs(now - private.created) >= period_s
        if (generation := rotation.caught_up(public_keys.generation, highest)) != public_keys.generation:
            return self._store(msgspec.structs.replace(private, generation=generation))
        if due and not lagging and waited_s >= SETTLE_S:
            return self._store(private.rotated(now))
        if lagging and waited_s >= BLOCKED_S:
            return (
                f"no handshake with {', '.join(lagging[:MAX_NAMES])} has used the newest keys: allow {nat.PORTS} "
                "between the nodes, and check `steer doctor` for them"
            )
        return ""

    def _store(self, private: keys.PrivateKeys) -> str:
        """Save new keys in another thread. The current keys stay in use until that is done."""
        return self._use_if_saved(private, self._start_saving(private))

    def _start_saving(self, private: keys.PrivateKeys) -> futures.Future[None]:
        thread = futures.ThreadPoolExecutor(thread_name_prefix="net-keys")
        saved = thread.submit(keys.save, self._file, private)
        thread.shutdown(wait=False)
        self._saving = private, saved
        futures.wait([saved], SAVE_WAIT_S)
        return saved

    def _use_if_saved(self, private: keys.PrivateKeys, saved: futures.Future[None]) -> str:
        if not saved.done():
            return ""
        self._saving = None
        try:
            saved.result()
        except OSError as error:
            return f"cannot store a new key in {self._file}: {error.strerror}"
        self._use(private)
        log.info("the WireGuard keys have reached generation %d", private.generation)
        return ""
