"""Creates and updates Services with every combination of IP families, in a dual-stack member and in kube-apiserver."""

from __future__ import annotations

import asyncio
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from steersman_common.network.ipfamilies import IPV6_SERVICE_RANGE, family_of
from steersman_control.ranges.dualstack import Ipv6Ranges
from tests.differential.servers import SERVICE_CIDR, apiserver_beside
from tests.integration.conformance.conftest import MERGE
from tests.integration.served import Answer, InProcessCluster, Rest

PATH = "/api/v1/namespaces/default/services"
FOUR, SIX = "10.96.0.77", "fd00:10:96::77"
POLICIES = [{}, *({"ipFamilyPolicy": name} for name in ("SingleStack", "PreferDualStack", "RequireDualStack"))]
FAMILIES = [{}, *({"ipFamilies": names} for names in (["IPv4"], ["IPv6"], ["IPv4", "IPv6"], ["IPv6", "IPv4"]))]
ADDRESSES = [
    {},
    {"clusterIP": "None", "selector": {"a": "b"}},
    *({"clusterIP": ips[0], "clusterIPs": ips} for ips in (["None"], [FOUR], [SIX], [FOUR, SIX], [SIX, FOUR])),
]
SPECS = [policy | families | addresses for policy, families, addresses in product(POLICIES, FAMILIES, ADDRESSES)]
EXISTING = [ADDRESSES[3], POLICIES[2] | ADDRESSES[5], ADDRESSES[1], POLICIES[3] | ADDRESSES[1], ADDRESSES[2]]


def summary(answer: Answer) -> object:
    if answer.status >= 400:
        return answer.status
    spec = answer.json["spec"]
    addresses = [ip if ip in (FOUR, SIX, "None") else family_of(ip).name for ip in spec["clusterIPs"]]
    return spec["ipFamilyPolicy"], spec["ipFamilies"], addresses


async def outcomes(rest: Rest) -> dict[str, tuple[object, str]]:
    def service(spec: dict[str, Any]) -> dict[str, Any]:
        return {"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}], **spec}}

    answers = {f"create {spec}": await rest.ask("POST", f"{PATH}?dryRun=All", service(spec)) for spec in SPECS}
    for old in EXISTING:
        await rest.made(PATH, service(old))
        for spec in SPECS:
            answers[f"patch {old} with {spec}"] = await rest.ask(
                "PATCH", f"{PATH}/web?dryRun=All", {"spec": spec}, Content_Type=MERGE
            )
            answers[f"replace {old} by {spec}"] = await rest.ask("PUT", f"{PATH}/web?dryRun=All", service(spec))
        await rest.ask("DELETE", f"{PATH}/web")
    return {request: (summary(answer), answer.json.get("message", "")) for request, answer in answers.items()}


async def compare(directory: Path) -> list[str]:
    async with (
        InProcessCluster(directory, 1, dual_stack=Ipv6Ranges()) as cluster,
        apiserver_beside(cluster, f"{SERVICE_CIDR},{IPV6_SERVICE_RANGE}") as real,
    ):
        ours, theirs = await outcomes(cluster.rest()), await outcomes(real)
    differing = [request for request in ours if ours[request][0] != theirs[request][0]]
    return [f"{request}: Steersman {ours[request]}, Kubernetes {theirs[request]}" for request in differing]


def run() -> list[str]:
    """Return the requests with different outcomes. Call this in a closed network."""
    with TemporaryDirectory() as directory:
        return asyncio.run(compare(Path(directory)))
