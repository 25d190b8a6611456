"""A cluster that runs PostgreSQL is backed up to S3 while it writes, destroyed, and restored on new hosts."""

import shutil
import tempfile
from pathlib import Path

import pytest

from tests.e2e.backups import backupcases
from tests.e2e.backups.backup import NAMESPACE, backup, check_rows, fill_and_back_up, s3, say, sftp
from tests.e2e.raised import Lab, own_topology

pytestmark = [pytest.mark.release, pytest.mark.needs("minio", "sshd", "postgresql"), pytest.mark.timeout(3600)]


def test_every_row_is_restored_from_s3_and_sftp(monkeypatch: pytest.MonkeyPatch) -> None:
    with tempfile.TemporaryDirectory(prefix="steersman-backup-", dir="/var/tmp") as name, s3(Path(name)) as variables:
        directory = Path(name)
        variables |= {"RESTIC_PASSWORD": "only a test", "RESTIC_CACHE_DIR": str(directory / "cache")}
        for variable, value in variables.items():
            monkeypatch.setenv(variable, value)
        lab = Lab(own_topology("b", 1, 2), directory / "config.yaml")
        try:
            lab.up("--offline")
            lab.steer("cordon", "node-1")  # so the data is on node-2, which the new cluster will not have
            contents, transfers = fill_and_back_up(lab)
            lab.steer("uncordon", "node-1")
            lab.steer("delete", "namespace", NAMESPACE, "--wait=false")
            backupcases.run(lab, directory)
        finally:
            lab.down()
        shutil.rmtree(directory / "cache")
        say("the cluster is destroyed")

        lab = Lab(own_topology("r", 1, 1), directory / "config.yaml")
        assert backup(lab, "verify")["damaged"] == []
        backup(lab, "restore", "--control-plane", str(directory / "restored"))
        try:
            lab.up("--offline", "--restore", str(directory / "restored"))
            assert "missing" in lab.steer("image", "list")
            lab.steer("uncordon", "node-1")
            lab.steer("delete", "node", "node-2")
            say("\n".join(backup(lab, "restore", "--all")["restored"]))
            assert "missing" not in lab.steer("image", "list")
            check_rows(lab, contents, transfers, "restored from S3 on new hosts")

            with sftp(directory) as flags:
                backup(lab, "create", *flags)
                lab.steer("delete", "namespace", NAMESPACE, "--timeout", "10m")
                backup(lab, "restore", "--namespace", NAMESPACE, *flags)
            check_rows(lab, contents, transfers, "namespace restored over SFTP")
        finally:
            lab.down()
