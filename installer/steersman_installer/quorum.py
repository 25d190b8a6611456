"""`steer cluster recover --apply`: brings back the control plane from a member that survived the loss of quorum.

The first survivor becomes the only member of a cluster with a new ID. On any other old member, the same command finds
that cluster and joins it. In both cases, the old Raft log is kept. The new cluster ID is recorded before the log
changes, so a repeated run can tell its own result from a cluster that never needed recovery.

Nothing is changed if the cluster has a leader, if a majority of the voters has survived, if another survivor has a more
recent log, or if a member accepts connections but does not answer. Entries that may not have been committed are kept.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import msgspec

from steersman.clock import SystemClock, SystemEntropy
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.admin.snapshots import most_recent
from steersman_common import strictpath
from steersman_control.ca.files import PkiFolder
from steersman_control.member.certificate import ensure_valid
from steersman_control.member.joining import has_log
from steersman_control.store import recovery
from steersman_control.store.rebase import REVISION_GAP
from steersman_installer import founding, member, peers, services, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.peers import Peer
from steersman_installer.units import MEMBER


class Record(msgspec.Struct, frozen=True, rename="camel"):
    """The host's latest recovery.

    Attributes:
        cluster_id: the ID of the recovered cluster.
        former_members: the gRPC addresses of the old cluster's other members, by name.
        join: the address through which this host joins. Empty on the first survivor.
    """

    cluster_id: str
    former_members: dict[str, str]
    join: str = ""
    finished: bool = False


def recover(host: Host, confirm: Callable[[str], None], timeout_s: float) -> dict[str, Any]:
    """Recover the control plane from this host's log, or join a cluster that was already recovered.

    `confirm` is called with a question, and must raise unless the user agrees. Raises InstallError, RecoveryError and
    ApiError.
    """
    flags, data = _member_flags(host), host.layout.member_data
    recovery.finish_replacement(data)
    ensure_valid(PkiFolder(host.layout.pki), flags.get("--name"), SystemClock())
    path = _record_path(host)
    record = msgspec.json.decode(path.read_bytes(), type=Record) if strictpath.exists(path) else None
    own_status = _own_status(host, flags) if has_log(data) else None
    if record is None or not _is_result_of(record, own_status):
        if own_status is None:
            raise InstallError(
                f"{data} has no Raft log: run this command on a control host that still has its data. If there is none, "
                "use `steer cluster restore`"
            )
        record = _replace_log(host, flags, own_status, confirm)
    host.progress("waiting for the member")
    if record.join:
        member.join(host, flags, [record.join], timeout_s)
    else:
        member.apply(host, flags, timeout_s)
    _save(host, msgspec.structs.replace(record, finished=True))
    return _result(host, flags, record)


def _member_flags(host: Host) -> Flags:
    flags = units.installed_flags(host.layout, MEMBER)
    if flags is None:
        raise InstallError(
            "this machine is not a control host: run this command on one that survived. For a member that was started "
            "by hand, use `steer-control recover`"
        )
    if not member.has_raft(flags):
        raise InstallError("this cluster's state is in an external etcd: use etcd's own recovery procedure")
    return flags


def _record_path(host: Host) -> Path:
    return host.layout.member_data / "recovery.json"


def _save(host: Host, record: Record) -> None:
    host.write(_record_path(host), msgspec.json.encode(record))


def _is_result_of(record: Record, own_status: pb.ClusterStatus | None) -> bool:
    """Whether the recorded recovery has replaced the log, and quorum has not been lost again since."""
    is_joining = bool(record.join) and not record.finished
    if own_status is None:
        return is_joining
    is_alone = _voters(own_status) == {own_status.answering_member}
    is_learner = is_joining and own_status.answering_member not in _voters(own_status)
    return own_status.cluster_id == record.cluster_id and (bool(own_status.leader) or is_alone or is_learner)


def _own_status(host: Host, flags: Flags) -> pb.ClusterStatus:
    """The local member's status or, if it is stopped, the same facts from its log."""
    name, address = flags.get("--name"), member.grpc_address(flags)
    if (answers := peers.running(host, {name: address})) and answers[0].status.cluster_id:
        return answers[0].status
    host.progress("reading the member's log")
    log = recovery.inspect(host.layout.member_data)
    announced = peers.announced(log.state)
    members = [
        pb.Member(
            name=other,
            raft_address=raft_address,
            grpc_address=announced.get(other, ""),
            role=pb.Member.FOLLOWER if other in log.voters else pb.Member.LEARNER,
            match_index=log.last_index if other == name else 0,
        )
        for other, raft_address in log.membership.addresses.items()
    ]
    cluster_id = log.membership.cluster_id
    return pb.ClusterStatus(
        cluster_id=cluster_id,
        answering_member=name,
        last_log_term=log.last_term,
        revision=log.revision,
        members=members,
    )


def _voters(status: pb.ClusterStatus) -> set[str]:
    return {other.name for other in status.members if other.role != pb.Member.LEARNER}


def choose(own_status: pb.ClusterStatus, others: Sequence[Peer]) -> Peer | None:
    """Return the recovered cluster's member to join, or None to recover from this host's log.

    Raises InstallError if recovery is unnecessary, or unsafe on this host.
    """
    for peer in others:
        # Only a recovery or a restore raises the revision that far. An empty cluster with the same keys must not win.
        if (
            peer.status.cluster_id != own_status.cluster_id
            and peer.status.revision > own_status.revision + REVISION_GAP // 2
        ):
            return peer
    survivors = [own_status, *(peer.status for peer in others if peer.status.cluster_id == own_status.cluster_id)]
    if leader := next((status.leader for status in survivors if status.leader), ""):
        raise InstallError(
            f"the cluster has quorum, and {leader} is its leader, so nothing was changed: see `steer cluster members`"
        )
    if rival := next((peer for peer in others if peer.status.leader), None):
        raise InstallError(
            f"{rival} runs another cluster with the same keys, so nothing was changed. To recover from this host's data, "
            f"run `sudo systemctl disable --now {MEMBER}` there, and repeat this command"
        )
    voters = _voters(own_status)
    present = sorted(voters & {status.answering_member for status in survivors})
    if len(present) > len(voters) // 2:
        raise InstallError(
            f"a majority of the voters has survived ({', '.join(present)}), so nothing was changed. Start them with "
            f"`sudo systemctl start {MEMBER}`. If they elect no leader, see `journalctl -u {MEMBER}`"
        )
    if (best := most_recent(survivors)) is not own_status:
        raise InstallError(
            f"{best.answering_member} has a more recent log, so nothing was changed: run this command there first"
        )
    return None


def _replace_log(host: Host, flags: Flags, own_status: pb.ClusterStatus, confirm: Callable[[str], None]) -> Record:
    """After confirmation, rewrite the log for a one-member cluster, or set it aside to join a recovered cluster."""
    name, data = own_status.answering_member, host.layout.member_data
    port = member.grpc_address(flags).rpartition(":")[2]
    addresses = {
        other.name: other.grpc_address or f"{other.raft_address.rpartition(':')[0]}:{port}"
        for other in own_status.members
        if other.name != name
    }
    host.progress(f"asking the other members: {', '.join(addresses) or 'there are none'}")
    others = peers.running(host, addresses)
    successor = choose(own_status, others)
    if successor is not None:
        confirm(
            f"The cluster was recovered on {successor}. Writes that only the old members have will not be carried over. "
            f"Set the log of {name} aside, and join that cluster?"
        )
        record = Record(successor.status.cluster_id, addresses, successor.address)
        with member.connect(host, [successor.address]) as client:
            client.members()  # fails without a leader, which a join needs
        _save(host, record)
        services.stop(host, MEMBER)
        founding.join_through(host, [successor.address])
        recovery.set_aside(data)
        return record
    lost = sorted(addresses.keys() - {peer.status.answering_member for peer in others})
    confirm(
        f"No response from {', '.join(lost)}. If any of them still has its data, answer no and start it first. "
        "If they are only cut off, recovering creates a second cluster. Writes that "
        f"only they have are lost. Are they switched off for good, so that {name} can continue alone?"
    )
    host.progress("checking that they have not come back")
    if successor := choose(own_status, peers.running(host, addresses)):
        raise InstallError(f"the cluster was recovered on {successor} meanwhile: repeat this command to join it")
    record = Record(SystemEntropy().token(16), addresses)
    _save(host, record)
    services.stop(host, MEMBER)
    host.progress("stopped the member, and reading its log")
    log = recovery.inspect(data)
    for line in recovery.assess(log, int(name in log.voters)):
        host.progress(line)
    recovery.recover(log, name, flags.get("--raft-listen"), record.cluster_id)
    return record


def _result(host: Host, flags: Flags, record: Record) -> dict[str, Any]:
    """Return the summary of the recovery. Raises InstallError if former members run a second cluster."""
    name = flags.get("--name")
    with member.connect(host, [member.grpc_address(flags)]) as client:
        members = sorted(other.name for other in member.read_members(host, client).members)
    former = {other: address for other, address in record.former_members.items() if other not in members}
    host.progress("the control plane is ready" + (f", checking on {', '.join(former)}" if former else ""))
    for peer in peers.running(host, former):
        advice = "run `steer cluster recover --apply` there, or switch it off"
        if peer.status.cluster_id == record.cluster_id:
            continue
        if peer.status.leader and not record.join:
            raise InstallError(f"{name} was recovered, but {peer} runs a second cluster: {advice}")
        host.warn(f"{peer} still runs with the old cluster's data: {advice}")
    return {
        "name": name,
        "clusterID": record.cluster_id,
        "members": members,
        "formerMembers": sorted(former),
        "keptLogs": [str(path) for path in recovery.kept_logs(host.layout.member_data)],
    }
