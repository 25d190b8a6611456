"""A directory in place is restored from a backup, and its data is copied back, as the manual says."""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path

import pytest

from steersman_lab import images
from tests.e2e.advice import advised
from tests.e2e.compose.comparison import write_archive
from tests.provisioning.commands import STEER, give
from tests.provisioning.dockerhosts import SLEEP, UP
from tests.provisioning.movedproject import LIST_FILES, WRITE_FILES
from tests.provisioning.plays import Site
from tests.support.manual import Block, runbook

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]
HOSTS = (1, 0)
SERVICE = {"image": "sleeper", "entrypoint": ["sh", "-c", SLEEP], "volumes": ["./data:/data"]}
FILE = {"services": {"db": SERVICE | {"user": "70"}, "web": SERVICE}}
ENTER = "mkdir -p /root/shop; cd /root/shop; export RESTIC_PASSWORD_FILE=/root/password RESTIC_REPOSITORY=/root/backups"


def test_the_data_goes_from_a_backup_to_a_claim_and_back_to_the_directory(site: Site, tmp_path: Path) -> None:
    server = site.topology.controls[0]

    def run(script: str) -> str:
        print(script, output := site.on(server, f"set -e; {ENTER}; exec 2>&1 </dev/null; {script}"), sep="\n")
        return output

    def follow(block: Block, **names: str) -> str:
        return run(re.sub(r"\b[A-Z]{2,}\b", lambda match: names[match[0]], block.text))

    def inside(script: str) -> str:
        return run(f"steer compose exec -T web sh -ec {shlex.quote(script)}")

    site.unpack("package")
    write_archive(tmp_path / "images.tar", {"sleeper": images.build([images.busybox_files()], env=["PATH=/bin"])})
    archive = give(site, server, "images.tar", (tmp_path / "images.tar").read_bytes())
    run(f"{STEER} cluster init; steer image load {archive}; echo secret >/root/password")
    run(f"echo {shlex.quote(json.dumps(FILE))} >compose.yaml; steer compose {UP}")
    inside(f"cd /data; chown 70:71 .; chmod 750 .; set -- first; {WRITE_FILES}")
    (backup,) = re.findall(r"backup/(\S+) created", run("steer backup create"))
    claim = run("steer get pvc -n shop -o name").strip().partition("/")[2]
    inside("rm -r /data/first")

    refusal = run(f"steer compose stop; ! steer backup restore --claim shop/{claim} --overwrite")
    pods = run("steer get pods -n shop -o name").replace("pod/", "").split()
    assert advised(refusal, "volumes.usage: steer delete pod {}") == ["delete", "pod", *pods, "-n", "shop"]
    assert len(pods) == 2

    follow(runbook("restore.md", "Replace a Compose project's data"), ID=backup, CLAIM=claim)
    inside("head -c 30000000 /dev/urandom >/data/first/large")
    current = inside(f"set -- /data; {LIST_FILES}")
    assert "first/private/key" in current
    assert run("ls data") == ""

    output = follow(runbook("move-from-compose.md", "Go back to Docker"))
    assert "/root/shop/data on node control-1 is out of date" in output
    assert "delete pvc" not in output

    follow(runbook("move-from-compose.md", "Copy data back"), SERVICE="db", MOUNT="/data")
    follow(runbook("move-from-compose.md", "Copy data back", 2), DIRECTORY="data")
    run(f"steer compose down; steer delete pvc {claim} -n shop")
    assert "is used in place" in run(f"steer compose {UP}")
    assert inside(f"set -- /data; {LIST_FILES}") == current
    assert "stay as they are" in run("steer compose down")
