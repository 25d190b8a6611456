"""Describes PersistentVolumes, their classes, and the CSI drivers of nodes."""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.claims import MODES
from steersman_cli.commands.objects.descriptions.page import (
    Describer,
    Page,
    go_value,
    heading,
    long_time,
    pairs,
)
from steersman_cli.commands.objects.descriptions.pods import volume_source_lines
from steersman_common.wellknown import DEFAULT_CLASS_ANNOTATION

NOT_SOURCES: Final = ("capacity", "claimRef", "nodeAffinity")  # every other mapping in a volume's spec is its source


def describe_volume(page: Page, document: Document) -> None:
    metadata = document["metadata"]
    spec = document["spec"]
    status = document.get("status", {})
    claim = spec.get("claimRef")
    heading(page, document)
    page.put("Finalizers", go_value(metadata.get("finalizers") or []))
    page.put("StorageClass", spec.get("storageClassName", ""))
    page.put("Status", "Terminating" if metadata.get("deletionTimestamp") else status.get("phase", ""))
    page.put("Claim", f"{claim.get('namespace', '')}/{claim.get('name', '')}" if claim else "")
    page.put("Reclaim Policy", spec.get("persistentVolumeReclaimPolicy", ""))
    page.put("Access Modes", ",".join(MODES.get(mode, mode) for mode in spec.get("accessModes") or ()))
    page.put("VolumeMode", spec.get("volumeMode", "Filesystem"))
    page.put("Capacity", spec.get("capacity", {}).get("storage", ""))
    terms = spec.get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms") or []
    page.put("Node Affinity", "" if terms else "<none>")
    if terms:
        page.text("Required Terms:", level=1)
        _term_lines(
            page, [[*term.get("matchExpressions", ()), *term.get("matchFields", ())] for term in terms], level=2
        )
    page.put("Message", status.get("message", ""))
    page.text("Source:")
    for key, source in spec.items():
        if isinstance(source, dict) and key not in NOT_SOURCES:
            volume_source_lines(page, key, source, level=1)


def _term_lines(page: Page, terms: list[list[Document]], *, level: int) -> None:
    for index, requirements in enumerate(terms):
        lines = []
        for each in requirements:
            values = f" [{', '.join(each['values'])}]" if each.get("values") else ""
            lines.append(f"{each['key']} {each.get('operator', 'In').lower()}{values}")
        page.put(f"Term {index}", lines or ["<none>"], level=level)


def describe_storage_class(page: Page, document: Document) -> None:
    is_default = (document["metadata"].get("annotations") or {}).get(DEFAULT_CLASS_ANNOTATION) == "true"
    heading(page, document)
    page.put("IsDefaultClass", "Yes" if is_default else "No")
    page.put("Provisioner", document["provisioner"])
    page.put("Parameters", ",".join(pairs(document.get("parameters"))))
    page.put("AllowVolumeExpansion", document.get("allowVolumeExpansion", "<unset>"))
    page.put("MountOptions", document.get("mountOptions") or ["<none>"])
    page.optional("ReclaimPolicy", document.get("reclaimPolicy"))
    page.optional("VolumeBindingMode", document.get("volumeBindingMode"))
    if topologies := document.get("allowedTopologies"):
        page.text("AllowedTopologies:")
        _term_lines(page, [each.get("matchLabelExpressions", []) for each in topologies], level=1)


def describe_attributes_class(page: Page, document: Document) -> None:
    heading(page, document)
    page.put("DriverName", document["driverName"])
    page.put("Parameters", ",".join(pairs(document.get("parameters"))))


def describe_csi_node(page: Page, document: Document) -> None:
    heading(page, document)
    page.put("CreationTimestamp", long_time(document["metadata"].get("creationTimestamp")))
    page.text("Spec:")
    if drivers := document["spec"].get("drivers"):
        page.text("Drivers:", level=1)
    for driver in drivers or ():
        page.text(f"{driver['name']}:", level=2)
        page.put("Node ID", driver["nodeID"], level=3)
        if "count" in (driver.get("allocatable") or {}):
            page.text("Allocatables:", level=3)
            page.put("Count", driver["allocatable"]["count"], level=4)
        if keys := driver.get("topologyKeys"):
            page.put("Topology Keys", go_value(keys), level=3)


DESCRIBERS: Final[dict[str, Describer]] = {
    "CSINode": describe_csi_node,
    "PersistentVolume": describe_volume,
    "StorageClass": describe_storage_class,
    "VolumeAttributesClass": describe_attributes_class,
}
