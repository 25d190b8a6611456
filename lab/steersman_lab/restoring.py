"""Starts a new lab from the files that `steer backup restore --control-plane` wrote."""

from __future__ import annotations

from pathlib import Path

from steersman import snapshots
from steersman.clock import SystemClock, SystemEntropy
from steersman_control.ca.certificates import CertificateError
from steersman_control.ca.files import PkiFolder
from steersman_control.store import recovery
from steersman_lab.topology import RAFT_PORT, LabError, Topology
from steersman_storage.backup.contents import catalog

PKI, STATE = catalog.PKI, catalog.STATE


def check(topology: Topology, source: Path) -> None:
    """Raises LabError unless the lab can be started from this directory."""
    if topology.store != "embedded":
        raise LabError("--restore needs the embedded store: leave out --store")
    if not (source / STATE).is_file():
        raise LabError(
            f"{source} has no {STATE}: `steer backup restore --control-plane DIR` writes the files for --restore"
        )
    try:
        report = snapshots.verify(source / STATE)
        PkiFolder(source / PKI).authority(SystemClock())
        if report.sealed:
            PkiFolder(source / PKI).keys()
    except (snapshots.SnapshotFileError, CertificateError) as error:
        raise LabError(str(error)) from None


def restore_members(topology: Topology, source: Path) -> None:
    """Initialize each member's Raft log from the saved state."""
    members = {host.name: host.at(RAFT_PORT) for host in topology.founders}
    cluster_id = SystemEntropy().token(16)
    for host in topology.founders:
        data_dir = topology.host_directory(host) / "state"
        data_dir.mkdir(parents=True)
        header, chunks = snapshots.read(source / STATE)
        recovery.restore(data_dir, members, cluster_id, header.cluster_id, chunks)
