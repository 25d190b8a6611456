"""Unpacking with a tar that lacks the capabilities which AppArmor's profile for /usr/bin/tar withholds."""

import io
import os
import shutil
import stat
import struct
import tarfile
from pathlib import Path

import pytest

from steersman_node.volumes.files import archives

FS_GROUP = 2000
NET_BIND_SERVICE = struct.pack("<5I", 0x02000000, 1 << 10, 0, 0, 0)  # a file capability


@pytest.fixture
def volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    wrapper = tmp_path / "bin/tar"
    wrapper.parent.mkdir()
    capabilities = "-mknod,-fsetid,-setfcap"
    wrapper.write_text(
        f'#!/bin/sh\nexec setpriv --inh-caps={capabilities} --bounding-set={capabilities} {shutil.which("tar")} "$@"\n'
    )
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{wrapper.parent}:{os.environ['PATH']}")
    (tmp_path / "volume").mkdir()
    return tmp_path / "volume"


def entry(name: str, kind: bytes = tarfile.REGTYPE, mode: int = 0o2770, **fields: object) -> tarfile.TarInfo:
    info = tarfile.TarInfo(name)
    info.type, info.mode, info.gid = kind, mode, FS_GROUP
    for field, value in fields.items():
        setattr(info, field, value)
    return info


def unpack(volume: Path, *entries: tarfile.TarInfo) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for info in entries:
            tar.addfile(info)
    with archives.unpacking(volume) as write:
        write(archive.getvalue())


def test_setgid_bits_are_restored(volume: Path) -> None:
    unpack(
        volume,
        entry("./", tarfile.DIRTYPE),
        entry("./data/", tarfile.DIRTYPE),
        entry("./data/program", mode=0o6755),
        entry("./data/plain", mode=0o640),
    )

    modes = [stat.S_IMODE((volume / name).stat().st_mode) for name in (".", "data", "data/program", "data/plain")]
    assert modes == [0o2770, 0o2770, 0o6755, 0o640]
    assert (volume / "data").stat().st_mtime == 0


def test_no_setgid_bit_is_set_through_a_link(volume: Path) -> None:
    outside = volume.with_name("outside")
    outside.touch()
    outside.chmod(0o777)

    unpack(volume, entry("./link", tarfile.SYMTYPE, 0o2777, linkname=str(outside)))

    assert stat.S_IMODE(outside.stat().st_mode) == 0o777


@pytest.mark.parametrize(
    "info",
    [
        entry("./null", tarfile.CHRTYPE, 0o666, devmajor=1, devminor=3),
        entry("./server", mode=0o755, pax_headers={"SCHILY.xattr.security.capability": NET_BIND_SERVICE.decode()}),
    ],
    ids=["device", "capability"],
)
def test_what_tar_may_not_create_fails_the_restore_and_names_apparmor(volume: Path, info: tarfile.TarInfo) -> None:
    with pytest.raises(OSError, match=r"Operation not permitted.*aa-disable /usr/bin/tar"):
        unpack(volume, info)
