"""Decides what happens to each claim: its data is copied, or it keeps using the same file server.

Claims keep the name of their StorageClass. That field is immutable, so with another name the next `helm upgrade` or
`kubectl apply` would fail. A class that this cluster lacks is created with the local provisioner instead.

The copy of a volume with the reclaim policy Retain has that policy too. If a claim's data could be lost, the plan does
not let the migration start.
"""

from __future__ import annotations

import copy
from dataclasses import replace
from itertools import permutations
from pathlib import PurePosixPath
from typing import Final

from steersman.document import Document, annotations_of
from steersman_cli.migration.inventory import CLAIM, labels_of, name, namespace, title, uid, volumes_of
from steersman_cli.migration.plan import DATA_NODE, MIGRATED_FROM, Copy, Level, Plan
from steersman_common.backups.savedobjects import controller_of, field_values
from steersman_common.volumes import builder as volumebuilder
from steersman_common.volumes import classes, failover, local, standardclass
from steersman_common.volumes.builder import Settings
from steersman_common.volumes.data import is_provisioned
from steersman_common.volumes.trash import PERIOD
from steersman_common.wellknown import BOUND_BY_CONTROLLER, NO_PROVISIONER, POD_SECURITY_ENFORCE

FILE_SERVER_DRIVERS: Final = ("nfs.csi.k8s.io", "smb.csi.k8s.io")


def plan_storage(plan: Plan) -> None:
    for storage_class in plan.of_kind("StorageClass"):
        _translate_class(plan, storage_class)
    for claim in plan.of_kind(CLAIM):
        _plan_claim(plan, claim)
    for claim in plan.source.of_kind(CLAIM):
        if namespace(claim) not in plan.namespaces:
            continue
        if claim["metadata"].get("deletionTimestamp"):
            if (
                _volume_of(plan, claim).get("spec", {}).get("persistentVolumeReclaimPolicy", "Retain") != "Retain"
                or uid(claim) in plan.objects
            ):
                plan.note(
                    Level.BLOCKER,
                    claim,
                    "is being deleted, so stopping its pods would release its data. Give its volume the reclaim "
                    "policy Retain, and bind a new claim to it",
                )
        elif controller_of(claim).get("kind") == "Pod":
            plan.note(Level.PROBLEM, claim, "belongs to a pod, so the source deletes its data when that pod stops")
    for volume in plan.source.of_kind("PersistentVolume"):
        was_used = volume["spec"].get("claimRef", {}).get("namespace") in plan.namespaces
        if was_used and volume["status"]["phase"] != "Bound":
            plan.note(Level.WARNING, volume, "is not bound to a claim, so its data is not copied")
    _check_shared_directories(plan)
    _check_replicated_claims(plan)


def _check_replicated_claims(plan: Plan) -> None:
    """Another system's class may be named `replicated` too, and allow what this cluster refuses."""
    by_pod: dict[str, list[Document]] = {}
    for entry in plan.copies:
        if entry.settings.is_replicated:
            for pod in plan.source.users_of(entry.claim):
                by_pod.setdefault(uid(pod), []).append(entry.claim)
    for claims in by_pod.values():
        if len(claims) > 1:
            plan.note(Level.BLOCKER, claims[0], failover.two_claims_message(map(name, claims)))


def _volume_of(plan: Plan, claim: Document) -> Document:
    return plan.source.find("PersistentVolume", claim["spec"].get("volumeName", ""))


def _translate_class(plan: Plan, storage_class: Document) -> None:
    provisioner = storage_class["provisioner"]
    for annotation in [key for key in annotations_of(storage_class) if key.endswith("/is-default-class")]:
        del storage_class["metadata"]["annotations"][annotation]
    existing = plan.target.find("StorageClass", name(storage_class))
    is_kept = MIGRATED_FROM not in annotations_of(existing) and not standardclass.replaces(storage_class, existing)
    if existing and is_kept:
        plan.drop(Level.LEFT_OUT, storage_class, "this cluster's class of the same name is used")
    elif provisioner not in (NO_PROVISIONER, local.PROVISIONER) and not plan.target.find("CSIDriver", provisioner):
        for field in ("parameters", "mountOptions", "allowedTopologies"):
            storage_class.pop(field, None)
        storage_class |= {
            "provisioner": local.PROVISIONER,
            "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": True,
        }
        plan.note(
            Level.TRANSLATED,
            storage_class,
            f"provides local volumes, each on one node and without replicas, instead of those of {provisioner}",
        )


def _plan_claim(plan: Plan, claim: Document) -> None:
    volume, phase = _volume_of(plan, claim), claim["status"]["phase"]
    if phase == "Pending":
        plan.note(Level.WARNING, claim, "has no volume in the source, so there is no data to copy")
    elif not volume:
        plan.note(Level.BLOCKER, claim, "has lost its volume in the source. Repair it, or use --exclude")
    elif claim["spec"].get("volumeMode") == "Block":
        plan.note(Level.BLOCKER, claim, "raw block volumes cannot be copied. Use --exclude, and copy the data yourself")
    elif _is_on_file_server(plan, volume) and not plan.options.copy_network_volumes:
        _keep_volume(plan, claim, copy.deepcopy(volume))
    else:
        plan.copies.append(Copy(claim, volume, _settings(plan, claim, volume), _pinned_node(plan, claim, volume)))
        if labels_of(home := plan.source.find("Namespace", namespace(claim))).get(POD_SECURITY_ENFORCE) == "restricted":
            plan.note(
                Level.BLOCKER,
                home,
                "forbids the pod that reads its volumes as root. In the source, set the label "
                f"{POD_SECURITY_ENFORCE}=baseline, and set it back in both clusters afterwards",
            )


def uses_file_server(document: Document) -> bool:
    """Whether a PersistentVolume, or a volume in a workload's template, is on an NFS or SMB server."""
    sources = volumes_of(document) or [document["spec"]]
    return any("nfs" in source or source.get("csi", {}).get("driver") in FILE_SERVER_DRIVERS for source in sources)


def _is_on_file_server(plan: Plan, volume: Document) -> bool:
    """Whether a volume is on an NFS or SMB server that is not a Service of the source."""
    spec = volume["spec"]
    if not uses_file_server(volume):
        return False
    cluster_ips = set(field_values(plan.source.of_kind("Service"), "clusterIP"))
    servers = (*field_values(spec, "server"), *field_values(spec, "source"))
    return not any(server in cluster_ips or ".svc" in server for server in servers)


def _keep_volume(plan: Plan, claim: Document, volume: Document) -> None:
    """Plan for a claim to keep using its NFS or SMB volume, without copying the data."""
    spec = volume["spec"]
    if "csi" in spec and not plan.target.find("CSIDriver", driver := spec["csi"]["driver"]):
        plan.note(Level.BLOCKER, claim, f"needs the CSI driver {driver}. Install it, or use --copy-network-volumes")
    location = f"{spec['nfs']['server']}:{spec['nfs']['path']}" if "nfs" in spec else spec["csi"]["volumeHandle"]
    plan.note(Level.WARNING, claim, f"is not copied, and keeps using {location}. The nodes here need access to it")
    if spec["persistentVolumeReclaimPolicy"] != "Retain":
        plan.note(
            Level.BLOCKER,
            volume,
            "both clusters would use its files, and deleting the source's claim would erase them. In the source, set "
            "its persistentVolumeReclaimPolicy to Retain, or use --copy-network-volumes",
        )
    spec["claimRef"] = {"namespace": namespace(claim), "name": name(claim)}
    annotations_of(volume).pop(BOUND_BY_CONTROLLER, None)
    plan.objects[uid(volume)] = volume


def _settings(plan: Plan, claim: Document, volume: Document) -> Settings:
    """Return the settings of the PersistentVolume that receives a claim's data in the target cluster."""
    spec, class_name = volume["spec"], classes.class_name(claim)
    planned = next((document for document in plan.of_kind("StorageClass") if name(document) == class_name), {})
    storage_class = plan.target.find("StorageClass", class_name)
    if not storage_class or standardclass.replaces(planned, storage_class):
        storage_class = planned
    provisioner = storage_class.get("provisioner", NO_PROVISIONER)
    if provisioner not in (NO_PROVISIONER, local.PROVISIONER):
        plan.note(Level.WARNING, claim, f"its data is copied to a local volume, and not to a volume of {provisioner}")
    settings = volumebuilder.settings_of_class(storage_class) if provisioner == local.PROVISIONER else Settings()
    if storage_class.get("reclaimPolicy") == "Retain":
        settings = replace(settings, reclaim_policy="Retain")
    if not volumebuilder.SINGLE_NODE_MODES.issuperset(claim["spec"]["accessModes"]) and not settings.is_shared:
        shared = plan.target.find("StorageClass", "shared")
        if shared and not volumebuilder.class_problem(claim, shared):
            parent = volumebuilder.settings_of_class(shared).parent
            settings = replace(
                settings, parent=parent, is_shared=True, is_replicated=False, size_mode="", mount_options=()
            )
        else:
            plan.note(Level.WARNING, claim, "this cluster has no shared storage, so all its pods will run on one node")
    if local.PROVISIONED_BY not in annotations_of(volume):
        plan.note(
            Level.TRANSLATED,
            claim,
            f"gets a new volume with the data of the static volume {name(volume)}. Remove that volume and any "
            "volumeName from your manifests",
        )
    # A plain directory had no size limit in the source, and the application may rely on that.
    was_unlimited = spec.keys() & {"hostPath", "local", "nfs"} and not is_provisioned(volume)
    original = Settings(
        size_mode=local.WATCHED if was_unlimited else annotations_of(volume).get(local.SIZE, ""),
        reclaim_policy=spec["persistentVolumeReclaimPolicy"],
        own_period=annotations_of(volume).get(PERIOD, ""),
        is_unlimited=annotations_of(volume).get(local.UNLIMITED) == "true",
    )
    return volumebuilder.inheriting(settings, original)


def _pinned_node(plan: Plan, claim: Document, volume: Document) -> str:
    """The node with a hostPath volume's data. On any other node, the same path would be an empty directory."""
    spec = volume["spec"]
    if (
        "hostPath" not in spec
        or "nodeAffinity" in spec
        or is_provisioned(volume)
        or len(plan.source.of_kind("Node")) < 2
    ):
        return ""
    nodes = {pod["spec"]["nodeName"] for pod in plan.source.users_of(claim)}
    node: str = nodes.pop() if len(nodes) == 1 else annotations_of(claim).get(DATA_NODE, "")
    if not plan.source.find("Node", node):
        plan.note(
            Level.BLOCKER,
            claim,
            f"any node could have its directory {spec['hostPath']['path']}. In the source, annotate the claim with "
            f"{DATA_NODE}=NODE",
        )
    return node


def _check_shared_directories(plan: Plan) -> None:
    """Report the copied claims whose directories overlap with another claim's in the source."""
    copied, directories = {uid(entry.claim) for entry in plan.copies}, []
    for claim in plan.source.of_kind(CLAIM):
        spec = _volume_of(plan, claim).get("spec", {})
        if source := spec.get("hostPath") or spec.get("local") or spec.get("nfs"):
            directories.append((claim, PurePosixPath(source["path"]), source.get("server") or spec.get("nodeAffinity")))
    for (claim, path, host), (other, other_path, other_host) in permutations(directories, 2):
        overlap = path.is_relative_to(other_path) or other_path.is_relative_to(path)
        if uid(claim) in copied and overlap and (host == other_host or not host or not other_host):
            plan.note(Level.PROBLEM, claim, f"shares files with {title(other)}, but gets a separate copy here")
