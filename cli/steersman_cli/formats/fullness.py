"""Disk usage of PersistentVolumeClaims. The cluster measures only claims that pods use."""

from __future__ import annotations

from typing import Any, Final

from steersman import quantity
from steersman._client.reads import Reads
from steersman.document import Document
from steersman_common.notfound import ignoring

METRICS: Final = "metrics.k8s.io/v1beta1/PersistentVolumeClaimMetrics"


async def claim_usage(client: Reads, namespace: str) -> dict[tuple[str, str], Document]:
    """Return the usage of claims by namespace and name. The namespace "" means all namespaces.

    The result is empty if the user may not read the metrics.
    """
    with ignoring("Forbidden", "NotFound"):  # a simulation does not measure them
        listing = await client.list(METRICS, namespace)
        return {(claim["metadata"]["namespace"], claim["metadata"]["name"]): claim for claim in listing.items}
    return {}


def used_percentage(claim: Document) -> str:
    """Format a claim's usage as a percentage, rounded up as df does.

    >>> used_percentage({"usedBytes": 3 << 30, "availableBytes": 7 << 30, "capacityBytes": 11 << 30, "enforced": True})
    '30%'
    """
    return f"{-(-claim['usedBytes'] * 100 // max(1, _size(claim)))}%"


def _size(claim: Document) -> int:
    """Return a volume's usable size. A file system reserves some of its capacity."""
    size: int = claim["usedBytes"] + claim["availableBytes"] if claim["enforced"] else claim["capacityBytes"]
    return size


def usage_text(claim: Document) -> str:
    """Format a claim's usage for `describe`.

    >>> usage_text({"usedBytes": 3 << 30, "capacityBytes": 10 << 30, "enforced": False})
    '3Gi of 10Gi (30%); this size is monitored but not enforced'
    """
    used, size = (quantity.render("storage", _rounded(number)) for number in (claim["usedBytes"], _size(claim)))
    caveat = "" if claim["enforced"] else "; this size is monitored but not enforced"
    return f"{used} of {size} ({used_percentage(claim)}){caveat}"


def _rounded(size: int) -> int:
    """Round up to the largest binary unit that fits at least eight times, so that the size prints briefly."""
    unit = 1 << max(0, (size.bit_length() - 4) // 10 * 10)
    return -(-size // unit) * unit


async def add_column(client: Reads, namespace: str, table: Document) -> None:
    """Add a column to a table of claims that shows how full each is."""
    claims = await claim_usage(client, namespace) if table.get("rows") else {}
    table["columnDefinitions"].append({"name": "Used"})
    for row in table.get("rows") or ():
        metadata: dict[str, Any] = row["object"]["metadata"]
        usage = claims.get((metadata["namespace"], metadata["name"]))
        row["cells"].append(used_percentage(usage) if usage is not None else "")
