"""`steer why` does not report success to a user who may read nothing."""

from __future__ import annotations

import pytest

from steersman.testing import local_cluster
from steersman_cli import main


def test_why_fails_for_a_user_without_a_role(capsys: pytest.CaptureFixture[str]) -> None:
    with local_cluster(nodes=0) as cluster:
        steer = ["--config", str(cluster.kubeconfig), "-n", "default"]
        assert main.run([*steer, "--as", "nora", "why"]) == 1
        assert "You may not list the pods in namespace default" in capsys.readouterr().out

        assert main.run([*steer, "create", "rolebinding", "nora", "--clusterrole=view", "--user=nora"]) == 0
        assert main.run([*steer, "--as", "nora", "why"]) == 0
        assert "Found no problems" in capsys.readouterr().out
