"""The IP families of a Service, on a cluster whose Services have IPv4 addresses alone."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.errors import Cause

CONFIGURED: Final = "IPv4"
FAMILIES: Final = ("IPv4", "IPv6")
HEADLESS: Final = "None"


def _is_free(spec: Mapping[str, Any]) -> bool:
    """Whether the families are only information for whatever writes the Service's endpoints."""
    return spec.get("clusterIP") == HEADLESS and not spec.get("selector")


def fill(spec: dict[str, Any]) -> None:
    """Fill in what is left open: one family, but both where there is neither an address nor a selector."""
    policy = spec.setdefault("ipFamilyPolicy", "RequireDualStack" if _is_free(spec) else "SingleStack")
    families = spec["ipFamilies"] = list(spec.get("ipFamilies") or [CONFIGURED])
    if _is_free(spec) and policy != "SingleStack" and len(families) == 1:
        families += (family for family in FAMILIES if family != families[0])


def refusals(spec: Mapping[str, Any]) -> list[Cause]:
    """Errors for the families that the cluster cannot provide."""
    if spec.get("type") == "ExternalName" or _is_free(spec):
        return []
    causes = []
    if spec.get("ipFamilyPolicy") == "RequireDualStack":
        why = 'Invalid value: "RequireDualStack": this cluster is not configured for dual-stack services'
        causes.append(Cause("FieldValueInvalid", why, "spec.ipFamilyPolicy"))
    for index, family in enumerate(spec.get("ipFamilies") or ()):
        if family in FAMILIES and family != CONFIGURED:
            why = f'Invalid value: "{family}": not configured on this cluster'
            causes.append(Cause("FieldValueInvalid", why, f"spec.ipFamilies[{index}]"))
    return causes
