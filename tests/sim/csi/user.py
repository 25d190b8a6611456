"""What the user does in a history: creates volumes and pods, expands claims, and deletes all of them in any order."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from steersman.types import Pod
from steersman_common.notfound import or_none
from steersman_common.pods.references import claim_names
from tests.sim.csi.cluster import NODES, Cluster
from tests.sim.csi.driver import LARGEST_GIB, NAME, Disk
from tests.sim.csi.sidecars import PROVISIONER

MAX_PODS = 4


@dataclass
class Claim:
    """A claim, and the PersistentVolume of the same name."""

    name: str
    handle: str
    policy: str
    is_expandable: bool
    requested_gib: int = 1
    is_deleted: bool = False


class User:
    def __init__(self, cluster: Cluster) -> None:
        self._client = cluster.client
        self._draw = cluster.draw
        self._storage = cluster.storage
        self._pods_created = 0
        self.claims: dict[str, Claim] = {}

    def _log(self, text: str) -> None:
        self._storage.log.append(f"user: {text}")

    async def install_driver(self) -> None:
        spec = {
            "attachRequired": self._storage.attaches,
            "requiresRepublish": self._draw.random() < 0.3,
            "volumeLifecycleModes": ["Persistent", "Ephemeral"],
            "nodeAllocatableUpdatePeriodSeconds": 10,
        }
        self._log(f"installs the driver: {spec}")
        await self._create("storage.k8s.io/v1", "CSIDriver", NAME, spec=spec)
        await self._create("storage.k8s.io/v1", "StorageClass", "disks", provisioner=NAME, allowVolumeExpansion=True)

    async def create_disk(self) -> None:
        """Create a disk with its claim. Some disks get two PersistentVolumes, and so two claims."""
        handle = f"disk-{len(self._storage.disks)}"
        disk = self._storage.disks[handle] = Disk(self._draw.random() < 0.5, self._draw.random() < 0.25)
        if self._draw.random() < 0.3:
            claims = [Claim(f"{handle}-{letter}", handle, "Retain", False) for letter in "ab"]
        else:
            claims = [Claim(handle, handle, self._draw.choice(("Delete", "Retain")), True)]
        for claim in claims:
            self._log(f"creates {claim} on {disk}")
            self.claims[claim.name] = claim
            await self._create_claim(claim, disk)

    async def _create_claim(self, claim: Claim, disk: Disk) -> None:
        common = {
            "accessModes": ["ReadWriteMany" if disk.is_shared else "ReadWriteOnce"],
            "volumeMode": "Block" if disk.is_block else "Filesystem",
            "storageClassName": "disks",
        }
        claim_spec = {**common, "volumeName": claim.name, "resources": {"requests": {"storage": "1Gi"}}}
        stored = await self._create("v1", "PersistentVolumeClaim", claim.name, spec=claim_spec)
        volume_spec = {
            **common,
            "capacity": {"storage": "1Gi"},
            "claimRef": {"namespace": "default", "name": claim.name, "uid": stored["metadata"]["uid"]},
            "csi": {"driver": NAME, "volumeHandle": claim.handle},
            "persistentVolumeReclaimPolicy": claim.policy,
        }
        metadata = {"name": claim.name, "finalizers": [PROVISIONER] if claim.policy == "Delete" else []}
        await self._create("v1", "PersistentVolume", claim.name, metadata=metadata, spec=volume_spec)

    async def _create(self, api_version: str, kind: str, name: str, **fields: Any) -> Any:
        document = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}
        return await self._client.create(document, namespace="default" if kind.endswith(("Pod", "Claim")) else "")

    def _existing_claims(self) -> list[Claim]:
        return [claim for claim in self.claims.values() if not claim.is_deleted]

    async def create_pod(self) -> None:
        """Create a pod with one or two claims, which may be the same, and perhaps an inline volume."""
        if not self._existing_claims() or len(await self._client.list("pods", "default")) >= MAX_PODS:
            return
        await self._create_pod(
            self._any_node(), self._draw.choices(self._existing_claims(), k=self._draw.choice((1, 1, 2)))
        )

    async def add_replica(self) -> None:
        """Create a pod with the claims of an existing one."""
        pods = await self._client.list(Pod, "default")
        if 0 < len(pods) < MAX_PODS:
            await self.copy_pod(self._draw.choice(pods), self._any_node())

    async def copy_pod(self, pod: Pod, node: str) -> None:
        claims = [self.claims[name] for name in sorted(claim_names(pod))]
        if not any(claim.is_deleted for claim in claims):
            await self._create_pod(node, claims)

    def _any_node(self) -> str:
        return self._draw.choice([node for node in NODES if node not in self._storage.fenced])

    async def _create_pod(self, node: str, claims: list[Claim]) -> None:
        self._pods_created += 1
        name = f"pod-{self._pods_created}"
        if self._draw.random() < 0.3:  # it uses both PersistentVolumes of a disk
            handles = {claim.handle for claim in claims}
            claims = [claim for claim in self._existing_claims() if claim.handle in handles]
        container: dict[str, Any] = {"name": "app", "image": "app", "volumeMounts": [], "volumeDevices": []}
        volumes: list[dict[str, Any]] = []
        for number, claim in enumerate(claims):
            volumes.append({"name": f"v{number}", "persistentVolumeClaim": {"claimName": claim.name}})
            if self._storage.disks[claim.handle].is_block:
                container["volumeDevices"].append({"name": f"v{number}", "devicePath": f"/dev/v{number}"})
            else:
                container["volumeMounts"].append({"name": f"v{number}", "mountPath": f"/v{number}"})
        if self._draw.random() < 0.25:
            volumes.append({"name": "inline", "csi": {"driver": NAME}})
        spec = {"nodeName": node, "automountServiceAccountToken": False, "containers": [container], "volumes": volumes}
        self._log(f"creates {name} on {node} with {[claim.name for claim in claims]}")
        await self._create("v1", "Pod", name, spec=spec)

    async def delete_pod(self) -> None:
        if pods := await self._client.list("pods", "default"):
            name, grace = self._draw.choice(pods)["metadata"]["name"], self._draw.choice((30, 30, 0))
            self._log(f"deletes {name} with the grace period {grace}")
            await self._client.delete("pods", name, "default", grace=grace)

    async def expand_claim(self) -> None:
        """Request a little more, or more than the file system can have."""
        claim = self._draw.choice(list(self.claims.values()))
        if not claim.is_expandable or claim.is_deleted or claim.requested_gib >= LARGEST_GIB - 1:
            return
        if (await self._client.get("pvc", claim.name, "default"))["status"]["phase"] == "Bound":
            await self.request(claim, self._draw.choice((claim.requested_gib + 1,) * 2 + (LARGEST_GIB + 1,)))

    async def request(self, claim: Claim, gib: int) -> None:
        self._log(f"requests {gib}Gi for {claim.name}")
        claim.requested_gib = gib
        patch = {"spec": {"resources": {"requests": {"storage": f"{gib}Gi"}}}}
        await self._client.patch("pvc", claim.name, patch, "default")

    async def delete_claim(self, claim: Claim | None = None) -> None:
        claim = claim or self._draw.choice(list(self.claims.values()))
        self._log(f"deletes the claim {claim.name}")
        claim.is_deleted = True
        await or_none(self._client.delete("pvc", claim.name, "default"))

    async def delete_volume(self, claim: Claim | None = None) -> None:
        """Delete a PersistentVolume, whether or not its claim still exists."""
        claim = claim or self._draw.choice(list(self.claims.values()))
        self._log(f"deletes the volume {claim.name}")
        await or_none(self._client.delete("persistentvolumes", claim.name))
