"""The size budget for the logs of a container's runs."""

import os

from steersman_node.runtime.stdio import runs
from steersman_node.runtime.stdio.logs import MAX_FILE_BYTES, loss_marker


def test_the_oldest_runs_expire_first_and_leave_a_marker(tmp_path):
    for name in ("0.log", "2.log.1", "2.log", "9.log", "10.log.2", "10.log.1", "10.log"):
        (tmp_path / name).touch()
        os.truncate(tmp_path / name, MAX_FILE_BYTES)
    runs.prune(tmp_path / "10.log")
    kept = {path.name for path in tmp_path.iterdir()}
    assert kept == {"0.log.expired", "2.log", "9.log", "10.log.2", "10.log.1", "10.log"}
    assert loss_marker(runs.before(tmp_path / "10.log")[0], "expired").exists()


def test_a_crash_loop_leaves_a_bounded_number_of_files(tmp_path):
    most = runs.MAX_BYTES // runs.MIN_RUN_BYTES
    for attempt in range(most + 5):
        (tmp_path / f"{attempt}.log").touch()
    runs.prune(tmp_path / f"{most + 4}.log")
    assert len(list(tmp_path.glob("*.log"))) == most
