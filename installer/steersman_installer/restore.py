"""`steer cluster restore`: installs the first control host from a backup, and restores the images and volumes.

The Raft log is written before the keys and the unit, so no interruption leaves a host that could start an empty cluster
with the backup's CA. A record beside the log names the backup. A repeated run continues with that backup, and a log
without a record is never touched.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman import Client, snapshots
from steersman._files import memfd_create
from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy
from steersman.config import ClusterConfig
from steersman.document import annotations_of
from steersman.transport import GrpcTransport
from steersman.types import Node
from steersman_common import strictpath
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.network.ipfamilies import host_port
from steersman_common.settings import spelled_out
from steersman_control.ca import encryption_keys, files
from steersman_control.ca.certificates import ca_hash, pem_blocks
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.rotation import cluster_identity
from steersman_control.member.bootstrap import SERVICE_RANGE
from steersman_control.member.joining import has_log
from steersman_control.ranges import podranges
from steersman_control.store import recovery
from steersman_control.store.mvcc import Mvcc
from steersman_installer import member, nodes, peers, services, setup, system, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.settings import Settings, address_plan
from steersman_installer.setup import Options, Plan
from steersman_installer.units import AGENT, MEMBER
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import Backup
from steersman_storage.backup.contents.selection import of_kind
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.restoring.restore import Outcome, Restorer
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.volumes.transfer import Progress

KUBELET_PORT: Final = 10250


class Record(msgspec.Struct, frozen=True):
    """The restore that has written this host's log, with the name, address and settings that it chose."""

    backup: str
    name: str
    address: str
    settings: Settings
    is_default: bool  # the user named no backup, so older ones may fill its gaps
    finished: bool = False


def restore(
    host: Host,
    options: Options,
    restic: Restic,
    backup_id: str,
    progress: Progress,
    confirm: Callable[[str], None],
    *,
    delete_missing_nodes: bool = False,
) -> dict[str, Any]:
    """Restore a cluster, or resume an interrupted restore.

    `confirm` is called with a question, and must raise unless the user agrees. The result's `failed` lists the images
    and volumes that are still missing.
    """
    record = _record_to_continue(host, backup_id, options)
    host.progress(f"reading the repository {restic.display_name}")
    if record and record.finished:  # restoring again would bring back what was deleted since
        if catalog.open_backup(restic, backup_id).manifest.id != record.backup:
            raise _has_data_error(host, record)
        host.warn(f"backup {record.backup} has already been restored on this host, so nothing was restored now")
        return setup.init(host, options) | msgspec.to_builtins(Outcome(record.backup)) | {"missingNodes": []}
    backup = catalog.open_backup(restic, record.backup if record else backup_id)
    backup = replace(backup, is_default=record.is_default) if record else backup
    manifest = backup.manifest
    host.progress(f"backup {manifest.id} of cluster {manifest.cluster}, made at {manifest.time}")
    if catalog.STATE not in backup.files:
        raise InstallError(f"backup {manifest.id} is of a cluster with an external etcd: restore that with etcdutl")
    for omission in manifest.skipped:
        host.warn(f"{omission.what} is not in the backup: {omission.reason}")
    with _unpacked(host, backup) as (saved, snapshot):
        keys = _keys(host, PkiFolder(saved.layout.pki))
        record = record or _write_log(host, options, backup, saved, snapshot, keys, confirm)
    if Settings.read(host) is None:
        record.settings.write(host, member.USER)
    member.install_keys(host, keys)
    cluster_name = record.settings.cluster.split()[0]
    result = setup.init(host, replace(options, name=record.name, address=record.address, cluster_name=cluster_name))
    outcome, missing = _restore_data(host, backup, progress, options.timeout_s, delete_missing=delete_missing_nodes)
    if not outcome.failed:
        _save(host, msgspec.structs.replace(record, finished=True))
    return result | msgspec.to_builtins(outcome) | {"missingNodes": missing}


@contextmanager
def _unpacked(host: Host, backup: Backup) -> Iterator[tuple[Host, Path]]:
    """Yield a Host whose PKI directory is the backup's, and the path of the snapshot.

    The snapshot is in a memfd, because it may be too large for /run.
    """
    layout = replace(host.layout, etc=host.layout.run / "backup")
    if strictpath.exists(layout.etc):  # left by a run that was killed
        shutil.rmtree(layout.etc)
    layout.pki.mkdir(parents=True, mode=0o700)
    try:
        for name, content in backup.files.items():
            if Path(name).parent == Path(catalog.PKI):
                (layout.pki / Path(name).name).write_bytes(content)
        with os.fdopen(memfd_create(catalog.STATE), "wb") as snapshot:
            snapshot.write(backup.files[catalog.STATE])
            snapshot.flush()
            yield Host(layout), Path(f"/proc/self/fd/{snapshot.fileno()}")
    finally:
        shutil.rmtree(layout.etc)


def _record_path(host: Host) -> Path:
    return host.layout.member_data / "restore.json"


def _save(host: Host, record: Record) -> None:
    host.write(_record_path(host), msgspec.json.encode(record), mode=0o600)


def _record_to_continue(host: Host, backup_id: str, options: Options) -> Record | None:
    """Return the record of the restore to resume, or None if the host has no Raft log.

    Raises InstallError if the host has data that this restore did not write.
    """
    layout, path = host.layout, _record_path(host)
    if strictpath.exists(layout.unit(AGENT)) and not strictpath.exists(layout.unit(MEMBER)):
        raise InstallError("this host is a node: use another, or run `steer cluster uninstall --keep-volumes` first")
    recovery.finish_replacement(layout.member_data)
    if not has_log(layout.member_data):
        return None
    record = msgspec.json.decode(path.read_bytes(), type=Record) if strictpath.exists(path) else None
    if record is None or backup_id not in (catalog.LATEST, record.backup):
        raise _has_data_error(host, record)
    if options.name not in ("", record.name) or options.address not in ("", record.address):
        raise InstallError(f"this restore began with --name {record.name} --address {record.address}: use the same")
    return record


def _has_data_error(host: Host, record: Record | None) -> InstallError:
    origin = (
        f", from {'a finished' if record.finished else 'an unfinished'} restore of {record.backup}" if record else ""
    )
    return InstallError(
        f"this host already has a cluster's data{origin}, so nothing was changed. If that cluster has lost quorum, run "
        f"`steer cluster recover --apply`. To replace its state with the backup, stop {MEMBER} on all control hosts, "
        f"rename {host.layout.member_data / recovery.LOG}, and repeat this command"
    )


def _keys(host: Host, saved: PkiFolder) -> dict[str, bytes]:
    """The keys to run with. A host that still has the cluster's keys keeps them, because they may have been rotated."""
    keys, local = saved.shared_files(), PkiFolder(host.layout.pki)
    if not strictpath.exists(local.ca_certificate):
        return keys
    if cluster_identity(local.read(local.ca_certificate)) != cluster_identity(keys["ca.crt"]):
        raise InstallError(
            f"{local.path} has the keys of another cluster, so nothing was changed: use another host, or run `steer "
            "cluster uninstall` first"
        )
    merged = {key.id: key for pki in (local, saved) if strictpath.exists(pki.encryption_keys) for key in pki.keys()}  # noqa: SIM118
    return local.shared_files() | (
        {encryption_keys.FILE: encryption_keys.encode(list(merged.values()))} if merged else {}
    )


def _write_log(
    host: Host,
    options: Options,
    backup: Backup,
    unpacked: Host,
    snapshot: Path,
    keys: dict[str, bytes],
    confirm: Callable[[str], None],
) -> Record:
    """Run all checks, and then turn the snapshot into the log of a cluster with one member."""
    layout, manifest = host.layout, backup.manifest
    state = Mvcc()
    state.restore(snapshots.read(snapshot)[1])
    settings = Settings.read(host) or Settings.read(unpacked) or _settings_from_objects(host, backup)
    cluster = f"{options.cluster_name or settings.cluster.split()[0]} {cluster_identity(keys['ca.crt'])}"
    settings = msgspec.structs.replace(settings, cluster=cluster)
    plan = setup.make_plan(host, options, settings, [], ca_hash(pem_blocks(keys["ca.crt"])[0]), control=True)
    assert plan.member is not None
    _check_ranges(plan.member, backup, state)
    old_members = peers.announced(state)
    _check_old_cluster_is_off(host, unpacked, plan, old_members)
    setup.check(host, plan)
    _name_new_defaults(host, backup)
    confirm(
        f"No response from {', '.join(old_members)}. If they are only cut off, restoring creates a second cluster. Are "
        f"they switched off for good, so that {plan.name} can continue from the state of {manifest.time}?"
    )
    system.install_required(host, runs_pods=plan.agent is not None)
    if strictpath.exists(layout.unit(MEMBER)):
        services.stop(host, MEMBER)
    member.install_keys(host, {})  # only the user and the directories
    record = Record(manifest.id, plan.name, plan.address, plan.settings, backup.is_default)
    _save(host, record)
    recovery.set_aside(layout.member_data)  # the remains of a damaged log
    header, chunks = snapshots.read(snapshot)
    members = {plan.name: plan.member.get("--raft-listen")}
    recovery.restore(layout.member_data, members, SystemEntropy().token(16), header.cluster_id, chunks)
    host.progress(f"restored the cluster's state: {header.keys} keys")
    return record


def _check_old_cluster_is_off(host: Host, unpacked: Host, plan: Plan, addresses: dict[str, str]) -> None:
    host.progress(f"asking the old members: {', '.join(addresses)}")
    files.replace_member(PkiFolder(unpacked.layout.pki), plan.name, [plan.address], SystemClock())
    survivors = peers.running(unpacked, addresses)
    if peer := next((peer for peer in survivors if peer.status.leader), None):
        raise InstallError(
            f"the cluster is still running on {peer}, so nothing was changed. To restore a namespace or a claim in it, "
            "use `steer backup restore`. To replace it, switch its members off first"
        )
    if survivors:
        raise InstallError(
            f"{survivors[0]} has survived, so nothing was changed. To continue from its data, run `steer cluster "
            "recover --apply` there. To use the backup instead, switch that member off first"
        )


# Serves 0.9.0: only the annotations that it needs show what a backup lacks.
def _name_new_defaults(host: Host, backup: Backup) -> None:
    for namespace in of_kind(backup.objects, "Namespace"):
        if namespace["metadata"]["name"] == "kube-system" and (missing := spelled_out(annotations_of(namespace))):
            names = ", ".join(sorted(key.partition("/")[2] for key in missing))
            host.warn(
                f"the saved cluster lacked these defaults, which will apply: {names}. docs/operating/older-data.md says "
                "how they can affect applications"
            )


def _service_flags(backup: Backup) -> Flags:
    """Derive --service-cidr and --dns-ip from the backup's objects."""
    specs = {
        (o["kind"], o["metadata"].get("namespace", ""), o["metadata"]["name"]): o.get("spec") for o in backup.objects
    }
    return Flags.of(
        service_cidr=(specs.get(("ServiceCIDR", "", SERVICE_RANGE)) or {}).get("cidrs", [])[:1],
        dns_ip=(specs.get(("Service", "kube-system", "kube-dns")) or {}).get("clusterIP"),
    )


def _settings_from_objects(host: Host, backup: Backup) -> Settings:
    host.warn(
        "this backup does not have the servers' flags: pass the options that the cluster was installed with, such as "
        "--cluster-cidr, --profile and --registry-mirror"
    )
    flags = _service_flags(backup)
    family = Flags.of(ip_family="ipv6") if ":" in flags.get("--service-cidr") else Flags()
    return Settings(setup.DEFAULT_CLUSTER, (flags + family).words)


def _check_ranges(flags: Flags, backup: Backup, state: Mvcc) -> None:
    """Raises InstallError if the saved Services and nodes have addresses outside the ranges in `flags`."""
    plan = address_plan(flags)
    for name, value in _service_flags(backup):
        if plan[name.removeprefix("--").replace("-", "_")] != value:
            raise InstallError(f"{name} cannot be changed by a restore: it is {value}")
    added = state.get(podranges.KEY)
    ranges = [plan["cluster_cidr"], *(msgspec.json.decode(added.value) if added else ())]
    for node in of_kind(backup.objects, "Node"):
        pods = node.get("spec", {}).get("podCIDR")
        if pods and not any(all(ip_network(pods)[end] in ip_network(cidr) for end in (0, -1)) for cidr in ranges):
            raise InstallError(
                f"node {node['metadata']['name']} has the pod range {pods}, which is outside {ranges[0]}: pass the old "
                "cluster's --cluster-cidr"
            )


def _restore_data(
    host: Host, backup: Backup, progress: Progress, timeout_s: float, *, delete_missing: bool
) -> tuple[Outcome, list[str]]:
    """Restore the images and volumes. Also returns the nodes that are still missing."""
    pki, flags = PkiFolder(host.layout.pki), units.installed_flags(host.layout, MEMBER)
    assert flags is not None
    members, server = (member.grpc_address(flags),), f"https://{member.rest_address(flags)}"
    config = ClusterConfig("", members, pki.ca_certificate, pki.certificate, pki.key, server=server)
    with (
        Client(lambda: AsyncClient(GrpcTransport.from_config(config))) as client,
        ClusterRegistry.of(config) as registry,
    ):
        missing = nodes.missing(host, lambda: nullcontext(client), timeout_s)
        if delete_missing:
            missing = [name for name in missing if not _delete_if_off(host, client, name)]
        return client.call(
            lambda api: Restorer(api, registry, backup, progress, RestoreOptions(keep_changes=True)).everything()
        ), missing


def _delete_if_off(host: Host, client: Client, name: str) -> bool:
    """Delete a Node unless an agent is listening at its address. Return whether it was deleted.

    A surviving node may only lack the new control host's address, and its volumes are newer than the backup.
    """
    status = client.get("nodes", name).get("status", {})
    port = status.get("daemonEndpoints", {}).get("kubeletEndpoint", {}).get("Port") or KUBELET_PORT
    own_addresses = {(units.installed_flags(host.layout, AGENT) or Flags()).get("--address")}
    addresses = {entry["address"] for entry in status.get("addresses", ()) if entry["type"] == "InternalIP"}
    if any(peers.is_listening(host_port(address, port)) for address in addresses - own_addresses):
        host.warn(
            f"node {name} was not deleted, because an agent is running at its address: run the join command there"
        )
        return False
    client.delete(Node, name)
    host.progress(f"deleted the node {name}")
    return True
