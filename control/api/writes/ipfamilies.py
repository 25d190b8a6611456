"""The IP families of a Service, on a cluster whose Services have IPv4 addresses alone."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.errors import Cause

CONFIGURED: Final = "IPv4"
FAMILIES: Final = ("IPv4", "IPv6")
HEADLESS: Final = "None"


def _is_headless_without_selector(spec: Mapping[str, Any]) -> bool:
    """Return whether a Service may have any families, because they only inform the writer of its endpoints."""
    return spec.get("clusterIP") == HEADLESS and not spec.get("selector")


def fill(spec: dict[str, Any]) -> None:
    """Set the default IP families: single-stack, or dual-stack for a headless Service without a selector."""
    policy = spec.setdefault(
        "ipFamilyPolicy", "RequireDualStack" if _is_headless_without_selector(spec) else "SingleStack"
    )
    families = spec["ipFamilies"] = list(spec.get("ipFamilies") or [CONFIGURED])
    if _is_headless_without_selector(spec) and policy != "SingleStack" and len(families) == 1:
        families += (family for family in FAMILIES if family != families[0])


def refusals(spec: Mapping[str, Any]) -> list[Cause]:
    """Return errors for the families that the cluster cannot provide."""
    if spec.get("type") == "ExternalName" or _is_headless_without_selector(spec):
        return []
    causes = []
    if spec.get("ipFamilyPolicy") == "RequireDualStack":
        message = 'Invalid value: "RequireDualStack": this cluster is not configured for dual-stack services'
        causes.append(Cause("FieldValueInvalid", message, "spec.ipFamilyPolicy"))
    for index, family in enumerate(spec.get("ipFamilies") or ()):
        if family in FAMILIES and family != CONFIGURED:
            message = f'Invalid value: "{family}": not configured on this cluster'
            causes.append(Cause("FieldValueInvalid", message, f"spec.ipFamilies[{index}]"))
    return causes
