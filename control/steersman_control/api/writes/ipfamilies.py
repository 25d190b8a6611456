"""Decides the IP families of a Service from its `ipFamilyPolicy` and the cluster's families. Pure.

`configured` names the cluster's families, the default first. Source: KEP-563.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from steersman.errors import Cause
from steersman_common.network.ipfamilies import canonical, family_of

FAMILIES: Final = ("IPv4", "IPv6")
HEADLESS: Final = "None"
SINGLE, PREFER, REQUIRE = "SingleStack", "PreferDualStack", "RequireDualStack"

Spec = Mapping[str, Any]


def cluster_ips(spec: Spec) -> list[str]:
    """Return a Service's cluster IPs. A headless or ExternalName Service has none."""
    if spec.get("type") == "ExternalName" or spec.get("clusterIP") in (None, "", HEADLESS):
        return []
    return [spec["clusterIP"], *(spec.get("clusterIPs") or ())[1:]]


def is_unchanged(spec: Spec, old: Spec) -> bool:
    """Return whether an update leaves a Service's IP families and cluster IPs unchanged.

    Such a Service does not gain a family just because the cluster has become dual stack.
    """
    if _allows_any_family(old) and not _allows_any_family(spec):
        return False  # its families were never checked against the cluster's
    fields = ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy")
    return bool(old.get("ipFamilies")) and all(spec.get(name) == old.get(name) for name in fields)


def fill(spec: dict[str, Any], configured: Sequence[str]) -> None:
    """Set the default policy, and complete `ipFamilies`."""
    spec["ipFamilyPolicy"] = _policy(spec)
    families = list(spec.get("ipFamilies") or ())
    families += [family_of(address).name for address in cluster_ips(spec)[len(families) :]]
    families = families or [configured[0]]
    if spec["ipFamilyPolicy"] != SINGLE:
        families += [name for name in (FAMILIES if _allows_any_family(spec) else configured) if name not in families]
    spec["ipFamilies"] = families


def refusals(spec: Spec, old: Spec, configured: Sequence[str]) -> list[Cause]:
    """Return errors for the families that the policy or the cluster does not allow."""
    if spec.get("type") == "ExternalName":
        return []
    return list(_contradictions(spec, old, configured)) or list(_unavailable(spec, configured))


def _contradictions(spec: Spec, old: Spec, configured: Sequence[str]) -> Iterator[Cause]:
    policy = _policy(spec)
    for name, singular, plural in (
        ("clusterIPs", "cluster IP", "cluster IPs"),
        ("ipFamilies", "IP family", "IP families"),
    ):
        values = spec.get(name) or ()
        if policy != SINGLE and len(values) < len(old.get(name) or ()):
            yield _invalid("spec.ipFamilyPolicy", policy, f"must be '{SINGLE}' to release the secondary {singular}")
        if policy == SINGLE and len(set(values)) == len(FAMILIES):
            problem = f"must be '{REQUIRE}' or '{PREFER}' when multiple {plural} are specified"
            yield _invalid("spec.ipFamilyPolicy", policy, problem)
    addresses = cluster_ips(spec)
    for index, address in enumerate(addresses):
        family = family_of(address).name
        if index >= len(spec.get("ipFamilies") or ()) and canonical(address) and family not in configured:
            yield _invalid(f"spec.clusterIPs[{index}]", addresses, f"{family} is not configured on this cluster")


def _unavailable(spec: Spec, configured: Sequence[str]) -> Iterator[Cause]:
    if _allows_any_family(spec):
        return
    if _policy(spec) == REQUIRE and len(configured) == 1:
        yield _invalid("spec.ipFamilyPolicy", REQUIRE, "this cluster is not configured for dual-stack services")
    for index, family in enumerate(spec.get("ipFamilies") or ()):
        if family in FAMILIES and family not in configured:
            yield _invalid(f"spec.ipFamilies[{index}]", family, "not configured on this cluster")


def _allows_any_family(spec: Spec) -> bool:
    """Return whether a Service is headless and has no selector.

    Such a Service may name any family, because its families only inform the writer of its endpoints.
    """
    return spec.get("clusterIP") == HEADLESS and not spec.get("selector")


def _policy(spec: Spec) -> str:
    return spec.get("ipFamilyPolicy") or (REQUIRE if _allows_any_family(spec) else SINGLE)


def _invalid(path: str, value: object, problem: str) -> Cause:
    return Cause("FieldValueInvalid", f"Invalid value: {json.dumps(value, separators=(',', ':'))}: {problem}", path)
