"""Containers on a kernel that enforces SELinux. `tests/vm` runs these.

The policy is a minimal one: a container reads only the files whose categories it has. All else is allowed.
"""

from __future__ import annotations

import os
import subprocess

import pytest

from steersman_node.runtime.interface import Mount, RuntimeFailure, Security
from steersman_node.runtime.oci import selinux

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest")]

CATEGORIES = [f"c{number}" for number in range(selinux.CATEGORIES)]
HOST = "(system_u system_r kernel_t ((s0) (s0)))"
FILES = "(system_u object_r file_t ((s0) (s0)))"
POLICY = f"""
(mls true) (handleunknown allow)
(class process (transition dyntransition)) (class file (read))
(class dir (read)) (class lnk_file (read)) (class chr_file (read)) (classorder (process file dir lnk_file chr_file))
(sid kernel) (sid security) (sid unlabeled) (sid fs) (sid file) (sidorder (kernel security unlabeled fs file))
(sensitivity s0) (sensitivityorder (s0))
{" ".join(f"(category {category})" for category in CATEGORIES)} (categoryorder ({" ".join(CATEGORIES)}))
(sensitivitycategory s0 (all))
(type kernel_t) (type file_t) (type container_t) (type container_file_t) (type custom_t)
(typeattribute any) (typeattributeset any (all))
(role system_r) (role object_r) (roletype system_r any) (roletype object_r any)
(user system_u) (userrole system_u system_r) (userrole system_u object_r)
(userlevel system_u (s0)) (userrange system_u ((s0) (s0 (all))))
(allow any any (process (all))) (allow any any (file (read)))
(allow any any (dir (read))) (allow any any (lnk_file (read))) (allow any any (chr_file (read)))
(mlsconstrain (file (read)) (or (dom l1 l2) (eq t1 kernel_t)))
(sidcontext kernel {HOST}) (sidcontext security {FILES}) (sidcontext unlabeled {FILES})
(sidcontext fs {FILES}) (sidcontext file {FILES})
(fsuse trans "tmpfs" {FILES}) (fsuse trans "devpts" {FILES}) (fsuse trans "mqueue" {FILES})
"""


@pytest.fixture(scope="module", autouse=True)
def policy(tmp_path_factory):
    directory = tmp_path_factory.mktemp("policy")
    (directory / "policy.cil").write_text(POLICY)
    subprocess.run(["secilc", "-o", "policy", "policy.cil"], cwd=directory, check=True)
    with (selinux.FILE_SYSTEM / "load").open("wb", buffering=0) as kernel:
        kernel.write((directory / "policy").read_bytes())
    (selinux.FILE_SYSTEM / "enforce").write_text("1")


def label_of(path) -> str:
    return os.getxattr(path, selinux.ATTRIBUTE).decode().rstrip("\0")


async def test_a_container_and_its_root_file_system_get_the_requested_label(bench):
    security = Security(selinux=("", "", "custom_t", "s0:c1,c2"))
    container = await bench.run("sh", "-c", "echo up; sleep 600", security=security)
    await bench.printed(container, "up")
    with open(f"/proc/{container.pid}/attr/current") as current:  # noqa: ASYNC230, PTH123
        assert current.read().rstrip("\0") == "system_u:system_r:custom_t:s0:c1,c2"
    assert label_of(f"/proc/{container.pid}/root/etc/passwd") == "system_u:object_r:container_file_t:s0:c1,c2"


async def test_a_pod_reads_its_own_volume_and_not_that_of_another_level(bench):
    volume, outside = bench.directory / "volume", bench.directory / "outside"
    volume.mkdir()
    outside.touch()
    (volume / "file").write_text("content")
    (volume / "link").symlink_to(outside)
    before = label_of(outside)

    async def read(level: str, *, relabel: bool) -> str:
        mounts = (Mount(str(volume), "/data", relabel=relabel),)
        return await bench.output_of(
            "cat", "/data/file", mounts=mounts, security=Security(selinux=("", "", "container_t", level))
        )

    assert await read("", relabel=True) == "content"
    assert "Permission denied" in await read("s0:c3", relabel=False)
    assert label_of(outside) == before


async def test_a_label_that_the_policy_lacks_stops_the_container(bench):
    with pytest.raises(RuntimeFailure, match="does not know the label 'system_u:system_r:missing_t:s0'"):
        await bench.run("true", security=Security(selinux=("", "", "missing_t", "s0")))
