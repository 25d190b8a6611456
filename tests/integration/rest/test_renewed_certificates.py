"""Renewed certificates take effect, also on channels that are already open."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman import ApiError, AsyncClient
from steersman.clock import SystemClock
from steersman.config import ClusterConfig
from steersman.transport import GrpcTransport
from steersman_control.ca import files
from tests.integration.served import InProcessCluster, config_map
from tests.support.hostclock import HostClock

FUTURE = HostClock(SystemClock())
FUTURE.ahead_s = 86400


async def test_a_client_uses_a_certificate_that_was_renewed_on_its_disk(tmp_path: Path) -> None:
    async with InProcessCluster(tmp_path, 1) as cluster:
        certificate, address = tmp_path / "admin.crt", cluster.members[0].config.grpc_listen
        files.renew_user(certificate, tmp_path / "ca", FUTURE)
        config = ClusterConfig("test", (address,), tmp_path / "ca/ca.crt", certificate, tmp_path / "admin.key")
        async with AsyncClient(GrpcTransport.from_config(config)) as client:
            with pytest.raises(ApiError):
                await client.list("v1/Namespace", timeout=0.5)
            files.renew_user(certificate, tmp_path / "ca", SystemClock())
            assert (await client.list("v1/Namespace")).items


@pytest.mark.release
async def test_a_follower_forwards_writes_with_its_renewed_certificate(tmp_path: Path) -> None:
    async with InProcessCluster(tmp_path, 3) as cluster:
        follower = next(member for member in cluster.members if not member.leadership.is_self)
        await follower.parts.link.close()
        files.renew_member(follower.parts.pki, follower.config.name, [], FUTURE)
        follower.parts.link.channel()
        files.renew_member(follower.parts.pki, follower.config.name, [], SystemClock())
        follower._certificate_renewed()
        rest = cluster.rest(cluster.members.index(follower))
        await rest.made("/api/v1/namespaces/default/configmaps", config_map("note"))


@pytest.mark.release
async def test_a_cluster_that_was_installed_with_the_clock_ahead_starts(tmp_path: Path, monkeypatch) -> None:
    clock = HostClock(FUTURE)
    monkeypatch.setattr("tests.integration.served.CLOCK", clock)
    cluster = InProcessCluster(tmp_path, 3)
    clock.ahead_s = -FUTURE.ahead_s
    files.renew_user(tmp_path / "admin.crt", tmp_path / "ca", clock)
    async with cluster:
        await cluster.rest().made("/api/v1/namespaces/default/configmaps", config_map("note"))
