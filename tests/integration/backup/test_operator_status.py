"""A running operator keeps its primary through an undo and a restore. The member and the operator are processes."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.integration.api.conftest import ControlPlane, control  # noqa: F401 - a fixture
from tests.integration.backup import primary_operator
from tests.integration.backup.cluster import DATABASE, DEFINITION, BackupCluster
from tests.support.patience import wait_until

pytestmark = pytest.mark.release


def primary(cluster: BackupCluster, namespace: str) -> str:
    """The primary, once the operator has handled a new generation, and so every earlier event."""
    generation = cluster.client.get(DATABASE, "main", namespace)["metadata"]["generation"]
    cluster.client.patch(DATABASE, "main", {"spec": {"round": os.urandom(4).hex()}}, namespace)

    def status() -> dict:
        return cluster.client.get(DATABASE, "main", namespace).get("status", {})

    wait_until(lambda: status().get("observedGeneration") == generation + 1, "the operator")
    return status()["primary"]


@pytest.fixture(scope="module")
def cluster(control: ControlPlane) -> Iterator[BackupCluster]:  # noqa: F811
    """The Database in the namespace `shop` has failed over to db-2."""
    cluster = BackupCluster(control)
    with cluster.client:
        cluster.client.apply(DEFINITION, check=True)
        cluster.create_namespace("shop")
        wait_until(lambda: any(kind.kind == "Database" for kind in cluster.client.kinds()), "the definition")
        metadata = {"name": "main", "namespace": "shop"}
        cluster.client.create({"apiVersion": "example.com/v1", "kind": "Database", "metadata": metadata})
        cluster.client.patch(DATABASE, "main", {"status": {"primary": "db-2"}}, "shop", subresource="status")
        command = [sys.executable, "-m", primary_operator.__name__]
        with subprocess.Popen(command, env=os.environ | cluster.env) as operator:
            try:
                assert primary(cluster, "shop") == "db-2"
                cluster.steer("backup create")
                yield cluster
            finally:
                operator.kill()


def test_an_undo_keeps_the_primary(cluster: BackupCluster) -> None:
    cluster.client.delete(DATABASE, "main", "shop")
    cluster.steer("undo -n shop databases.example.com/main")
    assert primary(cluster, "shop") == "db-2"


def test_a_restore_keeps_the_primary(cluster: BackupCluster) -> None:
    cluster.delete_namespace("shop")
    assert "status" not in cluster.steer("backup restore -n shop").output
    assert primary(cluster, "shop") == "db-2"


def test_a_copy_warns_that_it_has_no_status(cluster: BackupCluster) -> None:
    assert "has no status in the copy" in cluster.steer("backup restore -n shop --into copy").output
    assert primary(cluster, "copy") == "db-1"
