"""The drill `long-power-off`: all members and nodes lose power, and come back with certificates that have expired.

A lab shares the machine's clock, so the certificates are aged instead: while the hosts are off, each is replaced by one
for the same key that was issued 400 days ago.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import replace
from typing import Final

from steersman import Client
from steersman.clock import SystemClock
from steersman.types import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_cli.machine.progress import Progress
from steersman_control.ca import certificates, files
from steersman_lab import faults
from steersman_lab.drill.lostdisk import POD, ROWS, database, eventually
from steersman_lab.drill.verdict import Promise, Verdict
from steersman_lab.topology import Host, LabError, Topology
from steersman_node.controlplane import credentials

NAME: Final = "long-power-off"
DAYS: Final = 400
CLOCK = SystemClock()


class _PastClock(SystemClock):
    def now(self) -> dt.datetime:
        return super().now() - dt.timedelta(days=DAYS)


def _identity_file(topology: Topology, node: Host) -> credentials.IdentityFile:
    return credentials.IdentityFile(topology.host_directory(node) / "state")


def _age_certificates(topology: Topology) -> dict[Host, bytes]:
    """Replace the certificates with expired ones. Returns each node's key."""
    for member in topology.controls:
        pki = files.PkiFolder(topology.host_directory(member) / "etc" / "pki")
        files.renew_member(pki, member.name, certificates.server_names(pki.read(pki.certificate)), _PastClock())
    authority = files.PkiFolder(topology.directory / "pki").authority(_PastClock())
    keys = {}
    for node in topology.workers:
        file = _identity_file(topology, node)
        if identity := file.load():
            request = credentials.certificate_request(identity.key, node.name)
            file.save(replace(identity, certificate=authority.sign_node(request, node.name)))
            keys[node] = identity.key
    return keys


def _renewed_nodes(topology: Topology, keys: dict[Host, bytes]) -> int:
    """Count the nodes with a valid certificate for their old key. A node that used its join token has a new key."""
    identities = ((_identity_file(topology, node).load(), key) for node, key in keys.items())
    return sum(
        identity is not None and identity.key == key and credentials.life(identity.certificate)[1] > CLOCK.now()
        for identity, key in identities
    )


def run(topology: Topology, client: Client, namespace: str, image: str, progress: Progress) -> Verdict:
    def log() -> list[bytes]:
        return b"".join(client.logs(pb.LogsRequest(namespace=namespace, pod=POD))).split()

    def containers() -> set[str]:
        statuses = client.get(Pod, POD, namespace).status.container_statuses
        return {str(status.container_id) for status in statuses if status.state.running}

    client.apply([database(image)], namespace=namespace, check=True)
    if not eventually(lambda: containers() and log()):
        raise LabError(f"the drill's pod did not start: steer why -n {namespace} pod/{POD}")
    before = containers()
    progress(f"a StatefulSet has written {ROWS} rows to its volume")
    with faults.powered_off(topology, *topology.controls, *topology.workers):
        keys = _age_certificates(topology)
    fault = f"all members and nodes are powered on with certificates from {DAYS} days ago"
    progress(fault)
    began = CLOCK.monotonic()
    answers = eventually(lambda: client.cluster_status(timeout=2.0).leader)
    eventually(lambda: _renewed_nodes(topology, keys) == len(keys))
    renewed = _renewed_nodes(topology, keys)
    rows = int(log()[1]) if eventually(lambda: containers() - before and log()) else 0
    promises = (
        Promise(
            "the control plane comes back", answers, "a leader was elected" if answers else "no leader was elected", {}
        ),
        Promise("nodes renew without a token", renewed == len(keys), f"{renewed} of {len(keys)}", {"nodes": renewed}),
        Promise("pods start with their data", rows == ROWS, f"{rows} of {ROWS} rows", {"rows": rows}),
    )
    return Verdict(NAME, topology.name, fault, round(CLOCK.monotonic() - began, 1), False, promises)
