"""What an image has under a VOLUME, compared with the same files outside of one."""

import gzip
import hashlib
import io
import json
import os
import stat
import struct
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from steersman_lab import images
from steersman_node.runtime.containers import rootfs
from steersman_node.runtime.containers.volumecopy import UNFINISHED
from steersman_node.runtime.interface import Mount, RuntimeFailure

NET_BIND_SERVICE = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)  # struct vfs_cap_data
READABLE_BY_USER_7 = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 5, 7, 4, 5, -1, 16, 5, -1, 32, 0, -1)  # an ACL
SERVER = {"mode": 0o4755, "uid": 70, "xattrs": {"security.capability": NET_BIND_SERVICE, "user.note": b"x"}}
ENTRIES = {
    "": {"type": tarfile.DIRTYPE, "mode": 0o2750, "uid": 70, "gid": 71, "xattrs": {"user.note": b"top"}},
    "server": SERVER,
    "shared": {"type": tarfile.DIRTYPE, "mode": 0o1750, "xattrs": {"system.posix_acl_default": READABLE_BY_USER_7}},
    "shared/again": {"type": tarfile.LNKTYPE, "linkname": "server", **SERVER},
    "dangling": {"type": tarfile.SYMTYPE, "linkname": "./not//there/", "uid": 9},
    "outward": {"type": tarfile.SYMTYPE, "linkname": "/etc"},
    "pipe": {"type": tarfile.FIFOTYPE, "mode": 0o620},
    "null": {"type": tarfile.CHRTYPE, "devmajor": 1, "devminor": 3},
    "caf\udce9": {"mode": 0},
}


def image_with(*roots, volumes):
    """Busybox, with ENTRIES below each root."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for root in roots:
            for name, fields in ENTRIES.items():
                entry = tarfile.TarInfo(f"{root}/{name}".rstrip("/"))
                entry.mtime = 1_000_000_000
                for field, value in fields.items():
                    if field == "xattrs":
                        text = {
                            f"SCHILY.xattr.{key}": data.decode(errors="surrogateescape") for key, data in value.items()
                        }
                        entry.pax_headers = text
                    else:
                        setattr(entry, field, value)
                entry.linkname = f"{root}/{entry.linkname}" if entry.islnk() else entry.linkname
                if entry.islnk():  # as GNU tar writes links
                    entry.pax_headers = {}
                entry.size = 4 if entry.isreg() else 0
                archive.addfile(entry, io.BytesIO(b"data"))
    base = images.build([images.busybox_files()], command=("sh",), volumes=volumes)
    layer, config = images.Blob(images.LAYER_TYPE, gzip.compress(out.getvalue(), mtime=0)), json.loads(base.config.data)
    config["rootfs"]["diff_ids"].append(f"sha256:{hashlib.sha256(out.getvalue()).hexdigest()}")
    config_blob, layers = images.Blob(images.CONFIG_TYPE, json.dumps(config).encode()), (*base.layers, layer)
    manifest = {
        **json.loads(base.manifest.data),
        "config": config_blob.descriptor,
        "layers": [each.descriptor for each in layers],
    }
    return images.BuiltImage(images.Blob(images.MANIFEST_TYPE, json.dumps(manifest).encode()), config_blob, layers)


def described(path):
    status = path.lstat()
    attributes = {
        name: os.getxattr(path, name, follow_symlinks=False) for name in os.listxattr(path, follow_symlinks=False)
    }
    content = os.readlink(path) if path.is_symlink() else path.is_file() and (path.read_bytes(), status.st_nlink)
    return (
        stat.filemode(status.st_mode),
        status.st_uid,
        status.st_gid,
        status.st_mtime_ns,
        status.st_rdev,
        attributes,
        content,
    )


@pytest.mark.parametrize("user_namespace", [False, True])
async def test_files_arrive_in_a_volume_exactly_as_they_are(bench, registry, user_namespace):
    images.push(image_with("plain", "data", volumes=("data/", "/data")), registry, "library/exact", "1")
    sandbox = await bench.sandbox(user_namespace=user_namespace)
    container = await bench.run("sleep", "1000", image=await bench.image("exact:1"), sandbox=sandbox)
    root = Path(f"/proc/{container.pid}/root")
    assert Path(f"/proc/{container.pid}/mountinfo").read_text().count(" /data ") == 1
    assert {name: described(root / "data" / name) for name in ENTRIES} == {
        name: described(root / "plain" / name) for name in ENTRIES
    }
    assert "security.capability" in os.listxattr(root / "data/server")
    assert (root / "data/server").samefile(root / "data/shared/again")


async def test_a_hard_linked_program_keeps_its_capabilities(bench, registry):
    images.push(image_with("linked", volumes=()), registry, "library/linked", "1")
    container = await bench.run("sleep", "1000", image=await bench.image("linked:1"))
    program = f"/proc/{container.pid}/root/linked/shared/again"
    assert os.getxattr(program, "security.capability") == NET_BIND_SERVICE


async def test_an_empty_volume_is_filled_once(bench, registry, tmp_path):
    images.push(image_with("plain", "data", volumes=()), registry, "library/filled", "1")
    volume = tmp_path / "volume"
    (volume / "lost+found").mkdir(parents=True)
    (volume / UNFINISHED).mkdir()
    (volume / UNFINISHED / "server").write_text("from an interrupted copy")
    settings = {"image": await bench.image("filled:1"), "mounts": (Mount(str(volume), "/data"),), "fill": ("/data",)}
    container = await bench.run("sleep", "1000", **settings)
    plain = Path(f"/proc/{container.pid}/root/plain")
    assert {name: described(volume / name) for name in ENTRIES} == {name: described(plain / name) for name in ENTRIES}
    (volume / "pipe").unlink()
    await bench.run("sleep", "1000", **settings)
    assert not (volume / "pipe").exists()


@pytest.mark.parametrize("link", ["../outside", "/tmp"])
async def test_filling_writes_nowhere_but_in_the_volume(bench, tmp_path, monkeypatch, link):
    """A container that shares the volume can put a link where the agent is about to write."""
    volume, outside = tmp_path / "volume", tmp_path / "outside"
    for directory in (volume, outside):
        directory.mkdir()
    (volume / "link").symlink_to(link)
    monkeypatch.setattr(rootfs, "fill_if_empty", lambda _, top: (top / "link" / "file").touch())
    with pytest.raises(RuntimeFailure, match=r"No such file|Read-only file system"):
        await bench.run("true", mounts=(Mount(str(volume), "/root"),), fill=("/root",))
    assert not list(outside.iterdir())


def test_a_copy_imports_nothing(tmp_path: Path) -> None:
    """It runs as root in the image's file system, which would supply the module. Python 3.15 imports some on first use."""
    source, volume = tmp_path / "source", tmp_path / "volume"
    (source / "directory").mkdir(parents=True)
    (source / "file").write_text("text")
    (source / "link").symlink_to("file")
    (volume / ".steersman-filling" / "leftover").mkdir(parents=True)
    program = """
import sys
from steersman_node.runtime.containers.volumecopy import Path, fill_if_empty
before = set(sys.modules)
fill_if_empty(*map(Path, sys.argv[1:]))
print(sorted(set(sys.modules) - before))
"""
    assert subprocess.check_output([sys.executable, "-c", program, source, volume], text=True) == "[]\n"
    assert (volume / "file").read_text() == "text"
