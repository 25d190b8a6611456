"""Creates restic repositories that are cheap to open.

`restic init` tunes its key derivation to half a second of CPU time, which every later restic command spends again. This
module writes the same two files with the smallest scrypt parameters. restic's design document describes their format.
"""

from __future__ import annotations

import base64
import hashlib
import json
import os
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305


def _encrypt(key: bytes, document: object) -> bytes:
    nonce = os.urandom(16)
    ciphertext = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(json.dumps(document).encode())
    mask = Cipher(algorithms.AES(key[32:48]), modes.ECB()).encryptor().update(nonce)
    return nonce + ciphertext + Poly1305.generate_tag(key[48:] + mask, ciphertext)


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def create_repository(path: Path, password: str) -> None:
    """Create an empty repository in the directory `path`."""
    for name in ("data", "index", "keys", "locks", "snapshots"):
        (path / name).mkdir(parents=True)
    master, salt = os.urandom(64), os.urandom(64)
    keys = {"encrypt": _base64(master[:32]), "mac": {"k": _base64(master[32:48]), "r": _base64(master[48:])}}
    encrypted = _encrypt(hashlib.scrypt(password.encode(), salt=salt, n=2, r=1, p=1), keys)
    key_file = json.dumps({"kdf": "scrypt", "N": 2, "r": 1, "p": 1, "salt": _base64(salt), "data": _base64(encrypted)})
    (path / "keys" / hashlib.sha256(key_file.encode()).hexdigest()).write_text(key_file)
    config = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": "25b468838dcb75"}
    (path / "config").write_bytes(_encrypt(master, config))
