"""A node's WireGuard private keys. They are stored so that a node can reboot while the control plane is unavailable."""

from __future__ import annotations

import base64
import logging
from pathlib import Path

import msgspec

from steersman._files import write_atomically
from steersman_common.network.podencryption import PublicKeys

log = logging.getLogger(__name__)


class PrivateKeys(msgspec.Struct, frozen=True):
    """The keys of the two interfaces. `created` is the Unix time at which the newer key was made."""

    node: str
    generation: int
    created: float
    keys: tuple[bytes, bytes]

    def __repr__(self) -> str:
        return f"<private keys of generation {self.generation}>"

    def public(self) -> PublicKeys:
        """Derive the public keys. Raises ValueError if a key has the wrong length."""
        return PublicKeys(self.generation, (_public_key(self.keys[0]), _public_key(self.keys[1])))

    def rotated(self, now: float) -> PrivateKeys:
        """The next generation, in which a new key replaces the older one."""
        generation = self.generation + 1
        keys = (self.keys[0], _new_key()) if generation % 2 else (_new_key(), self.keys[1])
        return PrivateKeys(self.node, generation, now, keys)


def create(node: str, now: float) -> PrivateKeys:
    return PrivateKeys(node, 0, now, (_new_key(), _new_key()))


def load(path: Path, node: str) -> PrivateKeys | None:
    """The stored keys, or None if they are missing, damaged or another node's. Raises OSError."""
    try:
        stored = msgspec.json.decode(path.read_bytes(), type=PrivateKeys)
        stored.public()
        if stored.node == node:
            return stored
    except FileNotFoundError:
        pass
    except (msgspec.MsgspecError, ValueError):
        log.warning("replacing the damaged WireGuard keys in %s", path)
    return None


def save(path: Path, keys: PrivateKeys) -> None:
    """Write the keys durably, readable only by their owner. Raises OSError."""
    write_atomically(path, msgspec.json.encode(keys), 0o600, durable=True)


def _new_key() -> bytes:
    from cryptography.hazmat.primitives.asymmetric import x25519  # noqa: PLC0415 - most agents never need it

    return x25519.X25519PrivateKey.generate().private_bytes_raw()


def _public_key(private_key: bytes) -> str:
    from cryptography.hazmat.primitives.asymmetric import x25519  # noqa: PLC0415

    public_key = x25519.X25519PrivateKey.from_private_bytes(private_key).public_key()
    return base64.b64encode(public_key.public_bytes_raw()).decode()
