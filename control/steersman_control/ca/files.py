"""The PKI directory: keys and certificates on a host, readable only by their owner.

    ca.crt ca.key            the CA; members hold its key too, so that any leader can sign for nodes
    ca-rotation.key          the keys of the old and the new CA, while the CA is being rotated (see `rotation`)
    member.crt member.key    a member's certificate and key. member.crt also contains the CA's certificate, so
                             that a joining node can check the TLS chain against the CA hash that it was given
    encryption-keys.json     the keys for encryption at rest; identical on all members
    service-account-keys.pem the token signing keys, after their first rotation (see `service_account_keys`)
    join-node.json join-member.json   the settings that `steer cluster join` gets for a new host; the installer writes them
    membership.json          shows that this member belongs to a cluster (see `steersman_control.member.record`)
    NAME.crt NAME.key        a user's certificate and key

Only rotations overwrite keys, because a lost key cannot be recreated. Renewal keeps the key and replaces the certificate
atomically, so that a crash leaves a usable pair.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from steersman._files import open_atomically
from steersman.clock import Clock
from steersman_common import strictpath
from steersman_control.ca import encryption_keys, service_account_keys
from steersman_control.ca.certificates import CertificateAuthority, CertificateError, CertificatePair
from steersman_control.store.encryption import EncryptionKey


@dataclass(frozen=True, slots=True)
class PkiFolder:
    """The paths of the files in a PKI directory."""

    path: Path

    @property
    def ca_certificate(self) -> Path:
        return self.path / "ca.crt"

    @property
    def ca_key(self) -> Path:
        return self.path / "ca.key"

    @property
    def rotation_keys(self) -> Path:
        return self.path / service_account_keys.CA_ROTATION_FILE

    @property
    def certificate(self) -> Path:
        return self.path / "member.crt"

    @property
    def key(self) -> Path:
        return self.path / "member.key"

    @property
    def encryption_keys(self) -> Path:
        return self.path / encryption_keys.FILE

    @property
    def membership(self) -> Path:
        return self.path / "membership.json"

    def join_settings(self, *, control: bool) -> Path:
        return self.path / ("join-member.json" if control else "join-node.json")

    def keys(self) -> list[EncryptionKey]:
        """Load the encryption keys. Raises CertificateError."""
        return encryption_keys.decode(self.read(self.encryption_keys), str(self.encryption_keys))

    def shared_files(self) -> dict[str, bytes]:
        """The files that are the same on all members, by name. Raises CertificateError."""
        optional = (self.encryption_keys, self.rotation_keys, self.path / service_account_keys.FILE)
        return {
            path.name: self.read(path)
            for path in (self.ca_certificate, self.ca_key, *filter(strictpath.exists, optional))
        }

    def read(self, path: Path) -> bytes:
        """Read a certificate or key file. Raises CertificateError, which says how to create the file."""
        try:
            return path.read_bytes()
        except OSError as error:
            raise CertificateError(
                f"cannot read {path}: {error.strerror}; create these files with `steer-control pki`"
            ) from None

    def authority(self, clock: Clock) -> CertificateAuthority:
        """Load the CA in this directory. Raises CertificateError."""
        return CertificateAuthority(self.read(self.ca_certificate), self.read(self.ca_key), clock)


def create_ca(folder: Path, clock: Clock) -> CertificateAuthority:
    """Create a CA and the cluster's first encryption key. Raises CertificateError if a CA already exists."""
    files = PkiFolder(folder)
    authority, pair = CertificateAuthority.create(clock)
    contents = {files.ca_certificate: pair.certificate, files.ca_key: pair.key}
    if not strictpath.exists(files.encryption_keys):
        contents[files.encryption_keys] = encryption_keys.encode([encryption_keys.new_key()])
    write_new(contents)
    return authority


def create_member(folder: Path, ca_folder: Path, name: str, addresses: Sequence[str], clock: Clock) -> None:
    """Issue a member's certificate and write it, with copies of the shared files. Raises CertificateError."""
    source, files = PkiFolder(ca_folder), PkiFolder(folder)
    authority = source.authority(clock)
    pair = authority.issue_member(name, addresses)
    contents = {files.certificate: pair.certificate + authority.signer_pem, files.key: pair.key}
    if folder.resolve() != ca_folder.resolve():
        contents |= {folder / file: content for file, content in source.shared_files().items()}
    write_new(contents)


def create_user(folder: Path, ca_folder: Path, name: str, groups: Sequence[str], clock: Clock) -> CertificatePair:
    """Issue a user's certificate and write it. Raises CertificateError."""
    if not name or "/" in name or name.startswith("."):
        raise CertificateError(f"{name!r} is not a valid user name: it must also be usable as a file name")
    pair = PkiFolder(ca_folder).authority(clock).issue_user(name, groups)
    write_new({folder / f"{name}.crt": pair.certificate, folder / f"{name}.key": pair.key})
    return pair


def renew_member(files: PkiFolder, name: str, addresses: Sequence[str], clock: Clock) -> None:
    """Replace a member's certificate by a fresh one for the same key. Raises CertificateError."""
    authority = files.authority(clock)
    pair = authority.issue_member(name, addresses, files.read(files.key))
    replace(files.certificate, pair.certificate + authority.signer_pem)


def replace_member(files: PkiFolder, name: str, addresses: Sequence[str], clock: Clock) -> None:
    """Replace a member's key, then its certificate. After a crash in between, the old certificate triggers a retry."""
    authority = files.authority(clock)
    pair = authority.issue_member(name, addresses)
    replace(files.key, pair.key)
    replace(files.certificate, pair.certificate + authority.signer_pem)


def renew_user(certificate: Path, ca_folder: Path, clock: Clock) -> bytes:
    """Replace a user's certificate by a fresh one for the same key; the file keeps its owner and mode.

    Raises CertificateError.
    """
    ca = PkiFolder(ca_folder)
    renewed = ca.authority(clock).renew_user(ca.read(certificate), str(certificate))
    try:
        replace(certificate.resolve(), renewed, like=certificate.stat())
    except OSError as error:
        raise CertificateError(f"cannot write {certificate}: {error.strerror}") from None
    return renewed


def write_new(contents: dict[Path, bytes]) -> None:
    """Write files that must not exist yet, all or none, readable only by the owner. Raises CertificateError."""
    existing = [str(path) for path in contents if strictpath.exists(path)]
    if existing:
        raise CertificateError(f"refusing to overwrite {', '.join(existing)}: choose another directory")
    written: list[Path] = []
    try:
        for path, content in contents.items():
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                written.append(path)
                file.write(content)
    except OSError as error:
        for path in written:
            path.unlink(missing_ok=True)
        raise CertificateError(f"cannot write {error.filename or path}: {error.strerror}") from None


def change_keys(folder: Path, copies: Sequence[Path], *, rotate: bool = False, drop: str = "") -> list[EncryptionKey]:
    """Rotate or drop an encryption key, and write the key file to the directories in `copies`.

    Creates the first key if there is none. Raises CertificateError.
    """
    files = PkiFolder(folder)
    if not strictpath.exists(files.encryption_keys):
        write_new({files.encryption_keys: encryption_keys.encode([encryption_keys.new_key()])})
    keys = before = files.keys()
    if rotate:
        keys = encryption_keys.rotated(keys)
    if drop:
        keys = encryption_keys.without(keys, drop)
    content = encryption_keys.encode(keys)
    try:
        for target in (folder, *copies):
            if target != folder or keys != before:
                replace(PkiFolder(target).encryption_keys, content)
    except OSError as error:
        raise CertificateError(f"cannot write {error.filename}: {error.strerror}") from None
    return keys


def change_account_keys(folder: Path, copies: Sequence[Path], *, rotate: bool = False) -> list[str]:
    """Rotate the token signing key if asked, and write the key file to the directories in `copies`.

    Returns the key IDs. Raises CertificateError.
    """
    path = folder / service_account_keys.FILE
    try:
        content = path.read_bytes() if strictpath.exists(path) else b""
        if rotate:
            content = service_account_keys.rotated(content)
        if content:
            for target in (folder, *copies):
                replace(target / service_account_keys.FILE, content)
    except OSError as error:
        raise CertificateError(f"cannot write {error.filename}: {error.strerror}") from None
    return [key["kid"] for key in service_account_keys.load(folder).jwks()["keys"]]


def replace(path: Path, content: bytes, like: os.stat_result | None = None) -> None:
    """Replace a file atomically. The new file gets the owner and mode of `like`.

    Without `like`, only the owner can read it. A file that root writes belongs to the owner of the CA's key beside it,
    so that an unprivileged member can still read its keys after `sudo steer-control pki`.
    """
    mode = like.st_mode & 0o777 if like else 0o600
    ca_key = PkiFolder(path.parent).ca_key
    owner_source = like or (ca_key.stat() if os.geteuid() == 0 and strictpath.exists(ca_key) else None)
    owner = (owner_source.st_uid, owner_source.st_gid) if owner_source else None
    with open_atomically(path, mode, durable=True, owner=owner) as file:
        file.write(content)
