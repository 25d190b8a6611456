"""`steer migrate` between two real members without nodes. tests/e2e/backups/test_migration.py covers Kubernetes and volumes."""

from __future__ import annotations

import io
import os
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from steersman_cli.migration.reader import Reader
from steersman_cli.migration.source import MigrationError, Source
from tests.e2e.advice import advised
from tests.integration.api.conftest import ControlPlane
from tests.integration.backup.cluster import APPLICATION, DATABASE, DEFINITION, SETTINGS, BackupCluster
from tests.interruptions import run
from tests.peers.kubectl import versions
from tests.support.patience import wait_until


@pytest.fixture
def clusters(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[BackupCluster]]:
    with ExitStack() as stack:
        started = []
        for name in ("old", "new"):
            plane = ControlPlane(tmp_path_factory.mktemp(name), 1)
            stack.callback(plane.stop)
            plane.start()
            started.append(cluster := BackupCluster(plane))
            stack.callback(cluster.client.close)
            (plane.folder / "kubectl").symlink_to(versions.newest().path)
            cluster.env["PATH"] = f"{plane.folder}{os.pathsep}{os.environ['PATH']}"
            cluster.create_namespace("shop")
        yield started


@pytest.mark.release
def test_a_killed_migration_keeps_the_replica_count_and_the_objects_of_others(clusters: list[BackupCluster]) -> None:
    old, new = clusters

    def replicas(cluster: BackupCluster) -> int:
        return cluster.client.get("deployments", "web", "shop")["spec"]["replicas"]

    old.client.apply(
        "\n---\n".join([DEFINITION, APPLICATION.split("---")[0], SETTINGS + "{a: old}"]), namespace="shop", check=True
    )
    old.client.patch("deployments", "web", {"spec": {"replicas": 2}}, "shop")
    wait_until(lambda: any(kind.kind == "Database" for kind in old.client.kinds()), "the definition")
    old.client.create(
        {"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "main"}}, namespace="shop"
    )
    new.client.apply(SETTINGS + "{a: new}", namespace="shop", check=True)
    settings = new.client.get("configmaps", "settings", "shop")

    command = f"migrate --from {old.env['KUBECONFIG']} shop --yes --partial"
    killed = run(command.split(), new.env, target="kill at Objects.Create #2")
    assert (killed.status, replicas(old), new.names("deployments", "shop")) == (-9, 0, []), killed.output
    output = new.steer(command, status=1).output
    assert "shop/configmap/settings: already exists here" in output
    assert "shop/deployment/web: a pod would not start" in output
    assert (replicas(new), new.names(DATABASE, "shop")) == (2, ["main"])
    assert new.client.get("configmaps", "settings", "shop") == settings
    new.steer(f"{command} --restart-source")
    assert replicas(old) == 2


@pytest.mark.release
def test_the_advice_starts_a_stopped_workload(clusters: list[BackupCluster]) -> None:
    old, new = clusters
    old.steer("create deployment files --image=nginx:1 -n shop")
    container = {"name": "c", "image": "nginx:1", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    spec = {"containers": [container], "volumes": [{"name": "v", "hostPath": {"path": "/srv/files"}}]}
    old.client.patch("deployments", "files", {"spec": {"template": {"spec": spec}}}, "shop", format="merge")
    output = new.steer(f"migrate --from {old.env['KUBECONFIG']} shop --yes --partial", status=1).output
    run(advised(output, "migration.workloads: steer patch {} -n {} --type merge -p {}"), new.env)
    assert new.client.get("deployments", "files", "shop")["spec"]["replicas"] == 1


@pytest.mark.parametrize(
    ("connection", "problem"),
    [
        ('exec "$@"', ""),
        ('"$@" </dev/null | head -c 5000', "incomplete"),
        ('"$@" </dev/null | sed s/original/modified/', "checksum differs"),
    ],
)
async def test_an_archive_is_verified_although_kubectl_reports_success(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, connection: str, problem: str
) -> None:
    (kubectl := tmp_path / "kubectl").write_text(f'#!/bin/sh\nuntil [ "$1" = bash ]; do shift; done\n{connection}\n')
    kubectl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    (tmp_path / "rows").write_text("original")
    chunks = Reader(Source(tmp_path), {"metadata": {"name": "reader"}}, str(tmp_path)).archive(pytest.fail)
    if problem:
        with pytest.raises(MigrationError, match=problem):
            _ = [chunk async for chunk in chunks]
    else:
        with tarfile.open(fileobj=io.BytesIO(b"".join([chunk async for chunk in chunks]))) as archive:
            assert archive.extractfile("./rows").read() == b"original"
