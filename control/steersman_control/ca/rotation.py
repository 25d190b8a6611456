"""Replaces the cluster's CA in three steps, between which every member is restarted.

    step     ca.crt      ca.key    effect
    start    old, new    old       members, nodes and pods learn to trust the new CA
    switch   old, new    new       members, nodes and users get certificates from the new CA
    finish   new         new       the old CA's certificates and tokens are refused

Members one step apart accept each other, so they can restart one at a time. Each step takes effect by replacing one
file, so it can be repeated after a crash. Both keys are kept in `ca-rotation.key` until the end, because the keys of service
account tokens are derived from them.
"""

from __future__ import annotations

import datetime as dt
import hashlib
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

from steersman.clock import Clock
from steersman_common import strictpath
from steersman_control.ca import files
from steersman_control.ca.certificates import CertificateAuthority, CertificateError, pem_blocks
from steersman_control.ca.files import PkiFolder

Step = Literal["start", "switch", "finish"]

IDENTITY_PREFIX: Final = b"Cluster identity: "
# Agents replace a pod's token within this time, and tokens from before the switch stop working at the finish.
TOKEN_LIFE: Final = dt.timedelta(hours=1)


def rotate(step: Step, folder: Path, copies: Sequence[Path], clock: Clock, *, force: bool = False) -> None:
    """Run a rotation step in `folder`, and copy the result to members' directories. Raises CertificateError."""
    pki = PkiFolder(folder)
    authority = pki.authority(clock)
    for copy in copies:
        _check_copy(step, pki, PkiFolder(copy), clock)
    try:
        match step:
            case "start":
                _start(pki, authority, clock)
            case "switch":
                _switch(pki, authority, clock)
            case "finish":
                _finish(pki, authority, clock, force=force)
        for copy in copies:
            _copy(pki, PkiFolder(copy))
    except OSError as error:
        raise CertificateError(f"cannot write {error.filename}: {error.strerror}") from None


def _check_copy(step: Step, source: PkiFolder, copy: PkiFolder, clock: Clock) -> None:
    """Refuse to overwrite another cluster's CA, or to let a member skip a step that was interrupted."""
    if _identity_line(copy) != _identity_line(source):
        raise CertificateError(f"{copy.path} has the CA of a different cluster than {source.path}: check --copy-to")
    last_step = _last_step(source, clock)
    if step != last_step and _last_step(copy, clock) != last_step:
        raise CertificateError(
            f"{copy.path} has missed the step `{last_step}`: repeat that step with --copy-to, and restart the members"
        )


def _last_step(pki: PkiFolder, clock: Clock) -> Step:
    authority = pki.authority(clock)
    if len(authority.trusted) == 1:
        return "finish"
    return "switch" if _has_switched(pki, authority) else "start"


def _has_switched(pki: PkiFolder, authority: CertificateAuthority) -> bool:
    return len(authority.trusted) > 1 and authority.signer_pem != pem_blocks(pki.read(pki.ca_certificate))[0]


def cluster_identity(ca_file: bytes) -> str:
    """The hash of a cluster's first ca.crt, by which the installer and the playbooks recognize the cluster's hosts."""
    if ca_file.startswith(IDENTITY_PREFIX):
        return ca_file.splitlines()[0].removeprefix(IDENTITY_PREFIX).decode()
    return hashlib.sha256(ca_file.rstrip()).hexdigest()[:12]


def _identity_line(pki: PkiFolder) -> bytes:
    """A line for the top of ca.crt, where PEM readers skip it, that keeps the cluster's identity through rotations."""
    return IDENTITY_PREFIX + cluster_identity(pki.read(pki.ca_certificate)).encode() + b"\n"


def _start(pki: PkiFolder, authority: CertificateAuthority, clock: Clock) -> None:
    if _has_switched(pki, authority):
        raise CertificateError("a rotation is under way, and its next step is `finish`")
    if len(authority.trusted) > 1:
        return
    # A unique name lets TLS libraries tell the two CAs apart.
    _, new = CertificateAuthority.create(clock, f"steersman-ca-{clock.now():%Y%m%d%H%M%S%f}")
    files.replace(pki.rotation_keys, pki.read(pki.ca_key) + new.key, like=pki.ca_key.stat())
    files.replace(
        pki.ca_certificate, _identity_line(pki) + authority.signer_pem + new.certificate, like=pki.ca_certificate.stat()
    )


def _switch(pki: PkiFolder, authority: CertificateAuthority, clock: Clock) -> None:
    if len(authority.trusted) == 1:
        raise CertificateError("no rotation is under way: begin with the step `start`")
    if not _has_switched(pki, authority):
        files.replace(pki.ca_key, pem_blocks(pki.read(pki.rotation_keys))[-1], like=pki.ca_key.stat())
    _renew_administrator(pki, clock)


def _renew_administrator(pki: PkiFolder, clock: Clock) -> None:
    administrator = pki.path / "admin.crt"
    if strictpath.exists(administrator) and not pki.authority(clock).is_signer_of(pki.read(administrator)):
        files.renew_user(administrator, pki.path, clock)


def _finish(pki: PkiFolder, authority: CertificateAuthority, clock: Clock, *, force: bool) -> None:
    if len(authority.trusted) > 1:
        if not _has_switched(pki, authority):
            raise CertificateError("the new CA does not sign yet: the next step is `switch`")
        earliest = dt.datetime.fromtimestamp(pki.ca_key.stat().st_mtime, dt.UTC) + TOKEN_LIFE
        if clock.now() < earliest and not force:
            raise CertificateError(
                f"pods may still have service account tokens from before the switch: wait until {earliest:%H:%M} UTC, "
                "or add --force to invalidate those tokens"
            )
        _renew_administrator(pki, clock)  # in case `switch` was interrupted
        files.replace(pki.ca_certificate, _identity_line(pki) + authority.signer_pem, like=pki.ca_certificate.stat())
    pki.rotation_keys.unlink(missing_ok=True)


def _copy(source: PkiFolder, target: PkiFolder) -> None:
    like = target.ca_key.stat()
    for path in (source.rotation_keys, source.ca_certificate, source.ca_key):
        if strictpath.exists(path):
            files.replace(target.path / path.name, source.read(path), like=like)
        else:
            with suppress(FileNotFoundError):
                (target.path / path.name).unlink()
