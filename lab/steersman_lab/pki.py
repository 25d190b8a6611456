"""Creates a lab's CA and certificates, and renews those of the administrator, etcd and Prometheus."""

from __future__ import annotations

import json
from pathlib import Path

from steersman._files import write_atomically
from steersman.clock import SystemClock, SystemEntropy
from steersman_control.ca import certificates, files
from steersman_control.ca.certificates import CertificatePair
from steersman_lab import etcd, monitoring
from steersman_lab.topology import Host, Topology

ADMIN_GROUPS = ("system:masters",)


def create(topology: Topology, restored_keys: Path | None = None) -> None:
    """Create the cluster's CA, a certificate for every member and the administrator, and the first join token.

    secrets.json is written last: a lab that has it is complete enough to be started.
    """
    clock, entropy = SystemClock(), SystemEntropy()
    directory = topology.directory / "pki"
    if restored_keys:
        files.write_new(
            {directory / name: content for name, content in files.PkiFolder(restored_keys).shared_files().items()}
        )
    authority = files.PkiFolder(directory).authority(clock) if restored_keys else files.create_ca(directory, clock)
    token = f"{entropy.token(6)}.{entropy.token(16)}"
    for host in topology.controls:
        create_member(topology, host, token)
    if topology.store == "etcd":
        etcd.make_pki(topology)
    files.create_user(directory, directory, "admin", ADMIN_GROUPS, clock)
    if topology.monitoring:
        monitoring.make_pki(topology, topology.monitoring)
    secrets = {"join_token": token, "ca_hash": certificates.ca_hash(authority.certificate_pem)}
    files.replace(topology.directory / "secrets.json", json.dumps(secrets).encode())


def create_member(topology: Topology, host: Host, token: str) -> None:
    """Write a member's certificate, and the join token that a new cluster accepts."""
    directory = topology.host_directory(host) / "etc" / "pki"
    files.create_member(directory, topology.directory / "pki", host.name, [host.address], SystemClock())
    write_atomically(directory / "join-token", token + "\n", 0o600)


def ca_hash(topology: Topology) -> str:
    """Return the hash of the current signing CA. After a rotation, it differs from the stored hash."""
    return files.PkiFolder(topology.directory / "pki").authority(SystemClock()).hash


def renew_admin(topology: Topology) -> None:
    """Replace the administrator's certificate if half of its life is over."""
    directory = topology.directory / "pki"
    if _is_due(directory / "admin.crt"):
        files.renew_user(directory / "admin.crt", directory, SystemClock())


def renew_host(topology: Topology, host: Host) -> None:
    """Replace the certificates of etcd and Prometheus on a host that is off, if half of their life is over.

    Members and nodes renew their certificates themselves.
    """
    etc = topology.host_directory(host) / "etc"
    if _is_due(store := etc / "etcd" / "etcd.crt"):
        _write(store, etcd.authority(topology).issue_member(host.name, [host.address]))
    if _is_due(prometheus := etc / "prometheus" / "pki" / "prometheus.crt"):
        files.renew_user(prometheus, topology.directory / "pki", SystemClock())


def _is_due(certificate: Path) -> bool:
    return certificate.exists() and certificates.needs_renewal(certificate.read_bytes(), SystemClock())


def _write(certificate: Path, pair: CertificatePair) -> None:
    """Write the key and then the certificate. After a crash in between, renewal is still due and replaces both."""
    files.replace(certificate.with_suffix(".key"), pair.key)
    files.replace(certificate, pair.certificate)
