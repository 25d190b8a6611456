"""Runs etcd for a lab with `--store etcd`: one etcd member on each original control host, with a separate CA.

Control hosts that are added later run no etcd, and connect with a certificate from the same CA.

The cluster's CA cannot be used, because etcd trusts every certificate from its CA. That would include the certificates
of nodes and users.
"""

from __future__ import annotations

from typing import Final

from steersman.clock import SystemClock
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.ca.files import PkiFolder, write_new
from steersman_lab.topology import Host, Topology

CLIENT_PORT, PEER_PORT = 2379, 2380
PKI: Final = "/etc/steersman/etcd"
PROGRAM: Final = "etcd"


def make_pki(topology: Topology) -> None:
    """Create a CA that is used only for etcd and its clients, and issue a certificate for each control host."""
    _, ca = CertificateAuthority.create(SystemClock())
    files = _ca(topology)
    write_new({files.ca_certificate: ca.certificate, files.ca_key: ca.key})
    for host in topology.controls:
        issue(topology, host)


def issue(topology: Topology, host: Host) -> None:
    """Issue a control host's etcd certificate, which is both a server and a client certificate."""
    issuer = authority(topology)
    folder = topology.host_directory(host) / "etc" / "etcd"
    pair = issuer.issue_member(host.name, [host.address])
    contents = {"ca.crt": issuer.certificate_pem, "etcd.crt": pair.certificate, "etcd.key": pair.key}
    write_new({folder / name: content for name, content in contents.items()})


def authority(topology: Topology) -> CertificateAuthority:
    return _ca(topology).authority(SystemClock())


def _ca(topology: Topology) -> PkiFolder:
    return PkiFolder(topology.directory / "etcd-pki")


def server(topology: Topology, host: Host) -> list[str]:
    """The command line of the host's etcd."""
    client, peer = f"https://{host.at(CLIENT_PORT)}", f"https://{host.at(PEER_PORT)}"
    argv = [PROGRAM, "--name", host.name, "--data-dir", "/var/lib/steersman/etcd", "--log-level", "warn"]
    argv += ["--listen-client-urls", client, "--advertise-client-urls", client]
    argv += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
    argv += ["--initial-cluster", ",".join(f"{c.name}=https://{c.at(PEER_PORT)}" for c in topology.founders)]
    for kind in ("", "peer-"):
        argv += [f"--{kind}client-cert-auth", f"--{kind}trusted-ca-file", f"{PKI}/ca.crt"]
        argv += [f"--{kind}cert-file", f"{PKI}/etcd.crt", f"--{kind}key-file", f"{PKI}/etcd.key"]
    return argv


def member_flags(topology: Topology, host: Host) -> list[str]:
    """Return the etcd flags for `steer-control run`. They list all endpoints, starting with the local one."""
    founders = topology.founders
    local = [host] if host in founders else []
    endpoints = ",".join(control.at(CLIENT_PORT) for control in dict.fromkeys((*local, *founders)))
    files = ("--store-ca", f"{PKI}/ca.crt", "--store-cert", f"{PKI}/etcd.crt", "--store-key", f"{PKI}/etcd.key")
    return ["--store", f"etcd://{endpoints}", *files]
