"""Three members over real sockets with mutual TLS and real disks, in this process."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from steersman.clock import SystemClock, SystemEntropy
from steersman_control.raft import transport_pb2 as pb
from steersman_control.raft import transport_pb2_grpc as rpc
from steersman_control.raft.channels import channel_credentials
from steersman_control.raft.interface import TlsFiles
from steersman_control.raft.node import RaftConfig, RaftNode
from tests.integration.raft.conftest import THREE, Authority, Lab, Register, start_all, write
from tests.support.patience import PATIENCE_S


async def test_writes_reach_every_member_over_tls(raft_lab: Lab) -> None:
    leader = await start_all(raft_lab)
    await asyncio.gather(*(leader.propose(b"%d" % n) for n in range(500)))
    await asyncio.gather(*(node.barrier(PATIENCE_S) for node in raft_lab.nodes.values()))
    histories = {tuple(machine.history) for machine in raft_lab.machines.values()}
    assert len(histories) == 1
    assert len(next(iter(histories))) == 500
    assert all(member.reachable for member in leader.status().members)


async def test_killed_members_lose_nothing_and_the_others_go_on(raft_lab: Lab) -> None:
    leader = await start_all(raft_lab)
    values = []
    for number in range(3):
        for n in range(20):
            values.append(b"%d-%d" % (number, n))
            await write(raft_lab, values[-1])
        killed = leader.config.name
        await raft_lab.kill(killed)
        values.append(b"without %d" % number)
        await write(raft_lab, values[-1])
        await raft_lab.start(killed)
        leader = await raft_lab.leader()
    await asyncio.gather(*(node.barrier(PATIENCE_S) for node in raft_lab.nodes.values()))
    for machine in raft_lab.machines.values():
        assert list(dict.fromkeys(machine.history)) == values


async def test_everyone_killed_at_once_comes_back_with_everything_acknowledged(raft_lab: Lab) -> None:
    leader = await start_all(raft_lab)
    values = [b"%d" % n for n in range(300)]
    await asyncio.gather(*map(leader.propose, values))
    for name in THREE:
        await raft_lab.kill(name)
    leader = await start_all(raft_lab)
    assert raft_lab.machines[leader.config.name].history == values


async def test_a_new_member_gets_a_snapshot_through_the_wire_and_votes(raft_lab: Lab) -> None:
    raft_lab.adjust = lambda config: replace(config, snapshot_entries=100, trailing_entries=10, segment_bytes=1 << 18)
    leader = await start_all(raft_lab)
    values = [b"%d" % n + bytes(2000) for n in range(600)]
    for start in range(0, 600, 50):
        await asyncio.gather(*map(leader.propose, values[start : start + 50]))
    while leader.status().first_index < 300:
        await leader.propose(b"more")
    await leader.add_member("control-4", raft_lab.addresses["control-4"])
    joined = await raft_lab.start("control-4", joining=True)
    await joined.barrier(timeout_s=PATIENCE_S)
    assert raft_lab.machines["control-4"].history[:600] == values
    assert joined.status().first_index > 1
    await leader.promote_member("control-4")
    await (await raft_lab.hand_over("control-4")).propose(b"from the new one")
    gone = leader.config.name
    await joined.remove_member(gone)
    assert gone not in {member.name for member in joined.status().members}


async def refused(lab: Lab, tls: TlsFiles, header: pb.SnapshotHeader) -> grpc.RpcError:
    options = [("grpc.ssl_target_name_override", "control-1")]
    with (
        grpc.secure_channel(lab.addresses["control-1"], channel_credentials(tls), options=options) as channel,
        pytest.raises(grpc.RpcError) as error,
    ):
        await asyncio.to_thread(rpc.RaftTransportStub(channel).SnapshotProgress, header, timeout=PATIENCE_S)
    return error.value


async def test_only_members_of_this_cluster_may_send_snapshots(raft_lab: Lab) -> None:
    await start_all(raft_lab)
    forged = pb.SnapshotHeader(sender="control-2", term=99)
    node = raft_lab.authority.issue("system:node:node-1", "node-1")
    error = await refused(raft_lab, node, forged)
    assert error.code() is grpc.StatusCode.PERMISSION_DENIED
    assert "only members may connect" in (error.details() or "")

    other_member = raft_lab.authority.issue("system:member:control-3", "control-3-again")
    error = await refused(raft_lab, other_member, forged)
    assert error.code() is grpc.StatusCode.PERMISSION_DENIED

    foreign = Authority(raft_lab.folder, "foreign")
    stranger = replace(foreign.issue("system:member:control-2", "stranger"), ca=raft_lab.authority.path)
    error = await refused(raft_lab, stranger, forged)
    assert error.code() is grpc.StatusCode.UNAVAILABLE  # the handshake already fails

    member = raft_lab.authority.issue("system:member:control-2", "control-2-again")
    error = await refused(raft_lab, member, pb.SnapshotHeader(sender="control-2", cluster_id="another"))
    assert error.code() is grpc.StatusCode.FAILED_PRECONDITION
    assert "belongs to cluster another" in (error.details() or "")


async def test_two_processes_cannot_share_a_folder(raft_lab: Lab) -> None:
    await raft_lab.start("control-1")
    second = RaftNode(raft_lab.nodes["control-1"].config, Register(), SystemClock(), SystemEntropy())
    with pytest.raises(OSError, match="two members cannot share a data directory"):
        await second.start()
    await second.stop()


async def test_an_address_in_use_is_said_plainly(raft_lab: Lab) -> None:
    raft_lab.addresses["control-2"] = raft_lab.addresses["control-1"]
    await raft_lab.start("control-1")
    with pytest.raises(OSError, match=f"cannot listen for Raft connections on {raft_lab.addresses['control-1']}"):
        await raft_lab.start("control-2")


async def test_members_with_the_same_pid_can_both_listen_on_any_free_port(raft_lab: Lab) -> None:
    """Test clusters in two containers can have the same PID and share a network namespace."""
    raft_lab.adjust = lambda config: replace(config, listen="127.0.0.1:0")
    for name in ("control-1", "control-2"):
        await raft_lab.start(name)


def test_members_speak_tls_only(tmp_path: Path) -> None:
    config = RaftConfig(name="a", data_dir=tmp_path, members={"a": "127.0.0.1:1"})
    with pytest.raises(ValueError, match="require mutual TLS"):
        RaftNode(config, Register(), SystemClock(), SystemEntropy())
