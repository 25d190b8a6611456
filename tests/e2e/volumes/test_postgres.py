"""The database of examples/postgres loses its primary's host, and no row that it had acknowledged.

The images are built as the example's README says, of Debian's packages.
"""

from __future__ import annotations

import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from steersman.types import Pod
from steersman_cli.machine import debian
from tests.e2e.raised import ROOT, Lab, eventually, own_topology, pod

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]

IMAGE = "postgres-patroni:15"
ASK = "timeout 3 psql -h postgres -U postgres -qAtc"
WRITE = (  # says a number when the database has acknowledged its row
    f"i=0; until {ASK} 'create table if not exists rows (n int primary key)'; do sleep 0.2; done; "
    f'while i=$((i+1)); do until {ASK} "insert into rows values ($i) on conflict do nothing"; do sleep 0.2; done; echo $i; done'
)


def build(lab: Lab, folder: Path) -> None:
    """Debian as the example's README makes it where Docker Hub can't be reached, then the example's own image."""
    if subprocess.run(["which", "mmdebstrap"], capture_output=True, check=False).returncode != 0:
        subprocess.run([*debian.INSTALL, "mmdebstrap"], check=True)
    subprocess.run(["mmdebstrap", "--quiet", "--variant=minbase", "bookworm", folder / "rootfs.tar"], check=True)
    (folder / "Dockerfile").write_text("FROM scratch\nADD rootfs.tar /\n")
    lab.steer("image", "build", "-t", "debian:12", str(folder))
    lab.steer("image", "build", "-t", IMAGE, str(ROOT / "examples" / "postgres"))


def primary(lab: Lab) -> Pod:
    found = lab.ready_pods("default", "app=postgres,role=master")
    assert len(found) == 1, [one.name for one in found]
    return found[0]


def test_no_acknowledged_row_is_lost_with_the_primary() -> None:
    with tempfile.TemporaryDirectory(prefix="steersman-postgres-", dir="/var/tmp") as name:
        folder = Path(name)
        lab = Lab(own_topology("g", 1, 3), folder / "config.yaml")
        try:
            lab.up()
            build(lab, folder)
            lab.steer("apply", "-f", "examples/postgres")
            lab.wait_count("default", "app=postgres", 2)
            first = eventually(lambda: primary(lab), "there is a primary")
            (free,) = set(lab.nodes) - {found.spec.node_name for found in lab.pods("default", "app=postgres")}
            secret = {"secretKeyRef": {"name": "postgres", "key": "superuser"}}
            password = {"name": "PGPASSWORD", "valueFrom": secret}
            lab.apply(pod("writer", WRITE, node=free, container={"image": IMAGE, "env": [password]}))
            lab.wait_ready("default", "writer")
            eventually(lambda: len(lab.log("default", "writer")) > 20, "rows are written")

            cut = time.monotonic()
            lab.command("kill", first.spec.node_name)
            before = len(lab.log("default", "writer"))  # one more may have been acknowledged, and not said yet
            eventually(lambda: len(lab.log("default", "writer")) > before + 1, "the replica has taken over")
            print(f"writing went on {time.monotonic() - cut:.0f} s after the power of {first.name} was cut", flush=True)
            last = int(lab.log("default", "writer")[-1])
            count = f"{ASK} 'select count(*) from rows where n <= {last}'"
            kept = eventually(lambda: lab.in_pod("default", "writer", count), "the rows are counted")
            assert int(kept) == last, f"{last} rows were acknowledged, {kept} are there"
            lab.command("start", first.spec.node_name)
            lab.settle()
            lab.wait_count("default", "app=postgres", 2)
            now = eventually(lambda: primary(lab), "one of them is the primary")
            print(f"ok: all {last} rows are there, and {now.name} is the primary", flush=True)
        finally:
            lab.down()
