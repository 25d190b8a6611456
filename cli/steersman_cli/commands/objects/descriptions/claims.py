"""Describes PersistentVolumeClaims, with their pods and disk usage."""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import Page, condition_lines, header, label_lines
from steersman_cli.formats.fullness import usage_text

MODES: Final = {"ReadWriteOnce": "RWO", "ReadOnlyMany": "ROX", "ReadWriteMany": "RWX", "ReadWriteOncePod": "RWOP"}


def describe_claim(page: Page, document: Document, usage: Document | None, pods: list[str]) -> None:
    meta, spec, status = document["metadata"], document["spec"], document.get("status", {})
    header(page, document)
    page.put("StorageClass", spec.get("storageClassName", ""))
    page.put("Status", "Terminating" if meta.get("deletionTimestamp") else status.get("phase", ""))
    page.put("Volume", spec.get("volumeName", ""))
    label_lines(page, document)
    page.put("Finalizers", f"[{' '.join(meta.get('finalizers') or ())}]")
    page.put("Capacity", status.get("capacity", {}).get("storage", ""))
    if usage is not None:
        page.put("Used", usage_text(usage))
    page.put("Access Modes", ",".join(MODES.get(mode, mode) for mode in status.get("accessModes") or ()))
    page.put("VolumeMode", spec.get("volumeMode", "Filesystem"))
    page.put("Used By", pods or ["<none>"])
    condition_lines(page, document, ("type", "status", "message"))
