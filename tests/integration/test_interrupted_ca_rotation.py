"""Each step of a CA rotation, and the member's restart after it, interrupted at every change to a file."""

import shutil
import ssl
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from steersman.clock import SystemClock
from steersman_control.ca import files, service_account_keys
from steersman_control.ca.certificates import CertificateError
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.rotation import rotate
from steersman_control.member.certificate import ensure_valid
from tests.interruptions import Scenario, interrupt_each_step

CLOCK = SystemClock()
STEPS = ("start", "switch", "finish")
MEMBERS = ("one", "two")


def take_step(root: Path, step: str) -> None:
    rotate(step, root / "ca", [root / name for name in MEMBERS], CLOCK, force=True)
    for name in MEMBERS:
        ensure_valid(PkiFolder(root / name), name, CLOCK)


def assert_cluster_works(root: Path) -> None:
    """Restart the members. They must accept each other, each other's tokens, and the administrator."""
    members = [PkiFolder(root / name) for name in MEMBERS]
    for member in members:
        ensure_valid(member, member.path.name, CLOCK)
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(member.certificate, member.key)
    for member, other in (members, reversed(members)):
        for certificate in (other.certificate, root / "ca/admin.crt"):
            member.authority(CLOCK).verified(certificate.read_bytes(), certificate.name)
        service_account_keys.load(member.path).verified(service_account_keys.load(other.path).sign({}))


def check_interrupted(root: Path, step: str, _result: object) -> None:
    """The cluster works, and still does if the administrator overlooks the interruption and takes the next step."""
    with TemporaryDirectory() as directory:
        copy = shutil.copytree(root, Path(directory, "copy"))
        assert_cluster_works(copy)
        try:
            rotate(
                STEPS[(STEPS.index(step) + 1) % 3], copy / "ca", [copy / name for name in MEMBERS], CLOCK, force=True
            )
        except CertificateError:
            return
        shutil.rmtree(copy / "two")  # members restart one at a time
        shutil.copytree(root / "two", copy / "two")
        assert_cluster_works(copy)


def end_state(root: Path, before: set[bytes]) -> object:
    """The files, grouped by equal content, and whether that content is new."""
    assert_cluster_works(root)
    groups: dict[bytes, list[object]] = {}
    for file in sorted(root.glob("*/*")):
        content = file.read_bytes()
        groups.setdefault(content, [content in before]).append((str(file.relative_to(root)), file.stat().st_mode))
    return list(groups.values())


@contextmanager
def rotating(step: str):
    with TemporaryDirectory() as directory:
        root = Path(directory)
        files.create_ca(root / "ca", CLOCK)
        files.create_user(root / "ca", root / "ca", "admin", ["system:masters"], CLOCK)
        for name in MEMBERS:
            files.create_member(root / name, root / "ca", name, ["192.0.2.1"], CLOCK)
        for earlier in STEPS[: STEPS.index(step)]:
            take_step(root, earlier)
        before = {file.read_bytes() for file in root.glob("*/*")}
        yield Scenario(
            partial(take_step, root, step), partial(end_state, root, before), partial(check_interrupted, root, step)
        )


@pytest.mark.sample(1)
@pytest.mark.parametrize("step", STEPS)
def test_an_interrupted_step_locks_nobody_out_and_can_be_repeated(step: str) -> None:
    interrupt_each_step(partial(rotating, step), sample=4, always=["kill at os.rename #3"])
