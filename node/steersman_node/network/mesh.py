"""The node's part of the mesh: tracks the meshed Services and gets its pods' certificates from the control plane.

There is one certificate for each service account in use on the node, and one for the node. Each is renewed at half of
its validity. They are stored on disk, so a restarted agent has them even while the control plane is unavailable.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from steersman._files import write_atomically
from steersman._wallclock import Alarm
from steersman.clock import Clock
from steersman.types import Node, Pod
from steersman.v1 import node_pb2
from steersman_common.network import mesh
from steersman_common.network.ipfamilies import pod_cidrs
from steersman_common.wellknown import ZONE_LABEL
from steersman_net.ipam import gateway
from steersman_net.view import MeshView
from steersman_node.controlplane import credentials
from steersman_node.host.isolation import InThread, in_thread
from steersman_node.network.addresses import AddressBook
from steersman_node.pods.checkpoint import NetworkRecord
from steersman_node.state.assignments import Assignments
from steersman_node.state.tokens import TokenError

if TYPE_CHECKING:
    from steersman_node.envoy.mesh import Member

log = logging.getLogger(__name__)

NODE: Final = ""  # the key of the node's own certificate among those of service accounts
RENEWAL_CHECK_S: Final = 60.0  # the interval between checks for certificates to renew
RETRY_S: Final = 1.0

RequestCertificate = Callable[[node_pb2.MeshCertificateRequest], Awaitable[node_pb2.JoinResponse]]  # raises TokenError


class Certificate(msgspec.Struct, frozen=True):
    chain: bytes
    key: bytes
    authority: bytes = b""  # the CAs that were trusted when it was issued


class StoredCertificates(msgspec.Struct):
    """What is on disk: the CA, and certificates by service account ("namespace/name")."""

    authority: bytes = b""
    certificates: dict[str, Certificate] = {}


class Mesh:
    """Knows which Services are in the mesh, and keeps this node's mesh certificates current.

    Args:
        facts: returns the network's address ranges, once they are known.
        listens: returns whether Envoy serves the mesh.
        changed: called when the certificates change.
    """

    def __init__(
        self,
        folder: Path,
        node: tuple[str, str],
        assignments: Assignments,
        addresses: AddressBook,
        facts: Callable[[], NetworkRecord | None],
        listens: Callable[[], bool],
        ask: RequestCertificate,
        clock: Clock,
        changed: Callable[[], None],
        run_in_thread: InThread = in_thread,
    ) -> None:
        self._file = folder / "mesh.json"
        self.namespaces = folder / "namespaces"
        self._name, self._address = node
        self._assignments = assignments
        self._addresses = addresses
        self._facts = facts
        self._listens = listens
        self._request_certificate = ask
        self._clock = clock
        self._changed = changed
        self._in_thread = run_in_thread
        self._stored = self._load()
        self._cluster_ca = b""
        self._outdated = asyncio.Event()
        self._secured: tuple[tuple[str, ...], object] = ((), None)

    # --- which Services ---

    def modes(self) -> dict[str, str]:
        """Return the mesh mode of each meshed Service, by key."""
        objects = self._assignments.objects
        labels = {name: namespace.metadata.labels for name, namespace in objects["Namespace"].items()}
        modes = (
            (key, mesh.mode(service, labels.get(service.namespace, {}))) for key, service in objects["Service"].items()
        )
        return {key: mode for key, mode in modes if mode}

    def view(self) -> MeshView:
        """Return what the packet rules must do for the mesh.

        While the proxy is down, a strict Service keeps its rules. Its clients are still redirected, and
        so refused, because the relays of some proxy modes would connect them from the node's own address.
        """
        if self._listens():
            return MeshView(self.modes())
        return MeshView({key: mode for key, mode in self.modes().items() if mode == mesh.STRICT}, listens=False)

    # --- for the proxy ---

    def member(self) -> Member | None:
        """Return the proxy's mesh settings, or None if there is no mesh or this node cannot join it yet."""
        facts, modes, stored = self._facts(), self.modes(), self._stored
        if facts is None or not modes or NODE not in stored.certificates:
            return None
        from steersman_node.envoy.mesh import Member, Ranges  # noqa: PLC0415 - load Envoy's messages only when needed
        from steersman_node.envoy.secrets import Pair  # noqa: PLC0415

        nodes: Mapping[str, Node] = self._assignments.objects["Node"]
        mesh_cidrs = [cidr for node in nodes.values() if node.condition(mesh.READY) for cidr in pod_cidrs(node)]
        ranges = tuple(sorted({*mesh_cidrs, *(facts.pod_cidrs if self._listens() else ())}))
        if ranges != self._secured[0] or self._secured[1] is None:
            self._secured = ranges, Ranges(ranges)
        pairs = {
            account: Pair(certificate.chain, certificate.key) for account, certificate in stored.certificates.items()
        }
        bridges, own_node = tuple(map(gateway, facts.pod_cidrs)), nodes.get(self._name)
        identities = dict.fromkeys((*bridges, self._address), pairs[NODE])
        clients: dict[str, list[str]] = {}
        pod_addresses: dict[str, tuple[str, ...]] = {}
        for pod in self._pods():
            addresses, pair = self._addresses.get(pod.uid), pairs.get(account_of(pod))
            pod_addresses |= dict.fromkeys(addresses, addresses)
            if addresses and pair is not None:
                identities |= dict.fromkeys(addresses, pair)
                clients.setdefault(pod.namespace, []).extend(addresses)
        return Member(
            node=self._name,
            bridge=bridges[0],
            second_bridge=bridges[1] if facts.dual_stack else "",
            pod_addresses=pod_addresses,
            namespaces=self.namespaces,
            domain=facts.cluster_domain,
            authority=stored.authority,
            own=pairs[NODE],
            zone=own_node.metadata.labels.get(ZONE_LABEL, "") if own_node is not None else "",
            modes=modes,
            secured=self._secured[1],  # type: ignore[arg-type]
            identities=identities,
            pod_cidrs=facts.pod_cidrs,
            clients=clients,
        )

    def _pods(self) -> list[Pod]:
        return [pod for pod in self._assignments.pods.values() if not pod.spec.host_network and not pod.finished]

    # --- certificates ---

    def wake(self) -> None:
        """Check the certificates again, after pods or Services changed."""
        self._outdated.set()

    def follow_ca(self, ca_pem: bytes) -> None:
        """Record the cluster's current CAs. Certificates that were issued under other CAs are then renewed."""
        self._cluster_ca = ca_pem
        self.wake()

    async def run(self) -> None:
        """Keep a certificate for every service account that pods here run as, while there is a mesh."""
        alarm = Alarm(self._clock)
        while True:
            self._outdated.clear()
            pause = RENEWAL_CHECK_S
            await self._prune()
            if self.modes():
                accounts: dict[str, Pod | None] = {NODE: None, **{account_of(pod): pod for pod in self._pods()}}
                try:
                    for account, pod in accounts.items():
                        if self._is_due(account):
                            await self._fetch(account, pod)
                except TokenError as error:
                    log.info("cannot get a mesh certificate, will retry: %s", error)
                    pause = RETRY_S
            await alarm.wait(pause, self._outdated.wait)

    async def _prune(self) -> None:
        """Delete expired certificates that no pod uses. Valid ones stay, because the pods may not be known yet."""
        certificates, now = self._stored.certificates, self._clock.now()
        unused = certificates.keys() - {NODE, *map(account_of, self._pods())}
        if expired := [account for account in unused if credentials.life(certificates[account].chain)[1] < now]:
            for account in expired:
                del certificates[account]
            with suppress(OSError):  # the next save removes them
                await self._in_thread(self._save)

    def _is_due(self, account: str) -> bool:
        certificate = self._stored.certificates.get(account)
        if certificate is None or self._cluster_ca not in (b"", certificate.authority):
            return True
        return credentials.life(certificate.chain).needs_renewal(self._clock.now())

    async def _fetch(self, account: str, pod: Pod | None) -> None:
        """Request and store a certificate for a service account. Raises TokenError."""
        await self._in_thread(import_module, "steersman_node.envoy.mesh")  # so that `member` does not wait for the disk
        key, csr = await self._in_thread(credentials.new_key, self._name)
        request = node_pb2.MeshCertificateRequest(csr_pem=csr)
        if pod is not None:
            request.namespace, request.pod, request.pod_uid = pod.namespace, pod.name, pod.uid
        response = await self._request_certificate(request)
        self._stored.authority = response.ca_pem
        self._stored.certificates[account] = Certificate(response.certificate_pem, key, response.ca_pem)
        await self._in_thread(self._save)
        self._changed()

    def _load(self) -> StoredCertificates:
        try:
            return msgspec.json.decode(self._file.read_bytes(), type=StoredCertificates)
        except (OSError, msgspec.MsgspecError):
            return StoredCertificates()

    def _save(self) -> None:
        self._file.parent.mkdir(mode=0o700, exist_ok=True)
        write_atomically(self._file, msgspec.json.encode(self._stored), 0o600)


def account_of(pod: Pod) -> str:
    return f"{pod.namespace}/{pod.spec.service_account_name or 'default'}"


class NamespaceLinks:
    """A directory of symlinks from pod addresses to network namespaces, in which the proxy finds its clients."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def put(self, address: str, namespace: str) -> None:
        """Link an address to its network namespace. Raises OSError."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        temporary_link = self._folder / f".{address}"
        temporary_link.unlink(missing_ok=True)
        temporary_link.symlink_to(namespace)
        temporary_link.replace(self._folder / address)
