"""The steps of a CA rotation, on the files of a PKI directory."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from steersman.clock import SystemClock
from steersman_control.ca import files, service_account_keys
from steersman_control.ca.certificates import CertificateError, pem_blocks
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.rotation import rotate
from steersman_control.member.certificate import ensure_valid

CLOCK = SystemClock()


@pytest.fixture
def ca(tmp_path: Path) -> Path:
    files.create_ca(tmp_path / "ca", CLOCK)
    files.create_user(tmp_path / "ca", tmp_path / "ca", "admin", ["system:masters"], CLOCK)
    for name in ("ahead", "behind"):
        files.create_member(tmp_path / name, tmp_path / "ca", name, ["192.0.2.1"], CLOCK)
    return tmp_path / "ca"


def assert_accepts(verifier: PkiFolder, other: PkiFolder) -> None:
    verifier.authority(CLOCK).verified(other.read(other.certificate), "the other member's certificate")
    service_account_keys.load(verifier.path).verified(service_account_keys.load(other.path).sign({}))


def test_members_of_neighbouring_steps_accept_each_other_and_the_old_ca_ends(ca: Path) -> None:
    ahead, behind = PkiFolder(ca.parent / "ahead"), PkiFolder(ca.parent / "behind")
    old_certificate, old_key = ahead.read(ahead.certificate), ahead.read(ahead.key)
    identity = hashlib.sha256((ca / "ca.crt").read_bytes().rstrip()).hexdigest()[:12]
    old_token = service_account_keys.load(ca).sign({})
    for step in ("start", "switch", "finish"):
        for member in (ahead, behind):  # which also repeats each step
            rotate(step, ca, [member.path], CLOCK, force=True)
            ensure_valid(member, member.path.name, CLOCK)
            assert_accepts(ahead, behind)
            assert_accepts(behind, ahead)
            member.authority(CLOCK).verified((ca / "admin.crt").read_bytes(), "the administrator's certificate")
    assert (ca / "ca.crt").read_text().startswith(f"Cluster identity: {identity}\n-----BEGIN")
    assert ahead.read(ahead.key) != old_key
    assert len(pem_blocks(ahead.read(ahead.ca_certificate))) == 1
    with pytest.raises(CertificateError, match="not issued by this cluster"):
        ahead.authority(CLOCK).verified(old_certificate, "the old certificate")
    with pytest.raises(service_account_keys.UnknownKeyError):
        service_account_keys.load(ahead.path).verified(old_token)


def test_another_clusters_keys_are_never_overwritten(ca: Path) -> None:
    other = ca.parent / "other"
    files.create_ca(other, CLOCK)
    before = {file: file.read_bytes() for file in ca.parent.glob("*/*")}
    with pytest.raises(CertificateError, match="has the CA of a different cluster"):
        rotate("start", ca, [other], CLOCK)
    assert {file: file.read_bytes() for file in ca.parent.glob("*/*")} == before


def test_finish_renews_the_administrators_certificate_if_switch_did_not_get_that_far(ca: Path) -> None:
    old = (ca / "admin.crt").read_bytes()
    rotate("start", ca, [], CLOCK)
    rotate("switch", ca, [], CLOCK)
    (ca / "admin.crt").write_bytes(old)
    rotate("finish", ca, [], CLOCK, force=True)
    assert PkiFolder(ca).authority(CLOCK).is_signer_of((ca / "admin.crt").read_bytes())


def test_steps_out_of_order_or_too_early_are_refused(ca: Path) -> None:
    with pytest.raises(CertificateError, match="begin with the step `start`"):
        rotate("switch", ca, [], CLOCK)
    rotate("start", ca, [], CLOCK)
    with pytest.raises(CertificateError, match="the next step is `switch`"):
        rotate("finish", ca, [], CLOCK, force=True)
    rotate("switch", ca, [], CLOCK)
    with pytest.raises(CertificateError, match="next step is `finish`"):
        rotate("start", ca, [], CLOCK)
    with pytest.raises(CertificateError, match="tokens from before the switch"):
        rotate("finish", ca, [], CLOCK)
