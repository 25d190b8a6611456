"""No saved policy opens a copy, and each means what it meant once the copy is opened. The nodes' model judges that."""

from __future__ import annotations

import base64
import gzip
import json
from collections.abc import Sequence

import pytest

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.goyaml import load
from steersman.types.networking import NetworkPolicy
from steersman_common.network import networkpolicies
from steersman_common.network.networkpolicies import Party
from steersman_common.network.podsources import ALLOWED_SOURCES
from steersman_common.pods.composereleases import OBJECTS_KEY, RELEASE
from steersman_common.wellknown import NAMESPACE_NAME_LABEL
from steersman_storage.backup.restoring import closedcopies
from steersman_storage.backup.restoring.namespacecopy import NamespaceCopy
from tests.support.clusters import bootstrapped

OWN_NAMESPACE = f"{{namespaceSelector: {{matchLabels: {{{NAMESPACE_NAME_LABEL}: shop}}}}}}"
EGRESS_RULES = {
    "[]": set(),
    "[{}]": {"own", "other", "internet"},
    "[{to: [], ports: [{port: 443}]}]": {"own", "other", "internet"},
    "[{to: [{podSelector: {}}]}]": {"own"},
    "[{to: [{namespaceSelector: {}}]}]": {"own", "other"},
    f"[{{to: [{OWN_NAMESPACE}]}}]": {"own"},
    "[{to: [{podSelector: {}}, {ipBlock: {cidr: 192.0.2.0/24}}]}]": {"own", "internet"},
    "[{to: [{podSelector: {}}]}, {to: [{ipBlock: {cidr: 192.0.2.0/24}}]}]": {"own", "internet"},
}


def policy(egress: str, namespace: str = "shop") -> Document:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "app", "namespace": namespace},
        "spec": {"podSelector": {}, "policyTypes": ["Egress"], "egress": load(egress)},
    }


def namespace(name: str, **annotations: str) -> Document:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "annotations": annotations}}


async def reachable(client: AsyncClient, copy: str) -> set[str]:
    policies = [networkpolicies.read(stored) for stored in await client.list(NetworkPolicy, copy)]
    source = Party("10.244.1.2", "worker", copy)
    destinations = {
        "own": Party("10.244.1.3", "db", copy),
        "other": Party("10.244.1.4", "db", "shop"),
        "internet": Party("192.0.2.1"),
    }
    return {
        name
        for name, party in destinations.items()
        if networkpolicies.decide(policies, source, party, "TCP", 443, lambda n: {NAMESPACE_NAME_LABEL: n}).allowed
    }


async def cluster_with_copy(saved: Document, names: Sequence[str]) -> AsyncClient:
    """Copy a policy through these namespaces, and create the last copy."""
    client = await bootstrapped()
    original = "shop"
    for name in names:
        saved = NamespaceCopy(original, name, [], ()).convert(saved)
        original = name
    await client.create(namespace(names[-1]))
    await closedcopies.close(client, "shop", names[-1])
    await client.create(saved)
    return client


@pytest.mark.parametrize("egress", EGRESS_RULES)
@pytest.mark.parametrize("names", [["copy"], ["first", "copy"]], ids=["a copy", "the copy of a copy"])
async def test_a_copy_is_closed_until_it_is_opened(egress: str, names: list[str]) -> None:
    client = await cluster_with_copy(policy(egress), names)
    assert await reachable(client, "copy") == {"own"}
    assert await closedcopies.open_copy(client, "copy")
    assert await reachable(client, "copy") == EGRESS_RULES[egress]
    assert not await closedcopies.open_copy(client, "copy")


async def test_a_rollback_in_an_opened_copy_applies_open_policies() -> None:
    contents = {"policies": [policy("[{}]")], "services": {}}
    objects = {OBJECTS_KEY: base64.b64encode(gzip.compress(json.dumps(contents).encode())).decode()}
    metadata = {"name": "release", "namespace": "shop", "labels": {RELEASE: "1"}}
    client = await cluster_with_copy(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "binaryData": objects}, ["copy"]
    )

    async def recorded_egress() -> list[Document]:
        record = await client.get("configmaps", "release", "copy")
        (recorded,) = json.loads(gzip.decompress(base64.b64decode(record["binaryData"][OBJECTS_KEY])))["policies"]
        return recorded["spec"]["egress"]

    assert await recorded_egress() == []
    await closedcopies.open_copy(client, "copy")
    assert await recorded_egress() == [{}]


async def test_opening_keeps_the_rules_that_a_tool_has_written_since() -> None:
    client = await cluster_with_copy(policy("[{}]"), ["copy"])
    newer = {"spec": {"egress": load("[{to: [{ipBlock: {cidr: 192.0.2.0/24}}]}]")}}
    await client.patch(closedcopies.POLICIES, "app", newer, "copy")
    await closedcopies.open_copy(client, "copy")
    assert await reachable(client, "copy") == {"internet"}


@pytest.mark.parametrize(
    ("policies", "workloads", "reason"),
    [
        pytest.param([], [], None, id="empty"),
        pytest.param([policy("[]")], [], None, id="closed by the user"),
        pytest.param([closedcopies.closing_policy("shop", "copy")], ["deployment/web"], None, id="a repeat"),
        pytest.param([], ["deployment/web"], "already runs deployment/web", id="in use, or an opened copy"),
        pytest.param([closedcopies.closing_policy("blog", "copy")], [], "is a copy of blog", id="another copy"),
        pytest.param([policy("[{}]")], [], "networkpolicy/app", id="an open policy"),
    ],
)
def test_an_existing_namespace_takes_a_copy_only_if_it_can_be_closed(policies, workloads, reason) -> None:
    refusal = closedcopies.refusal("shop", namespace("copy"), policies, workloads)
    assert refusal is None if reason is None else reason in refusal


def test_a_namespace_whose_pods_may_use_other_addresses_is_refused() -> None:
    assert ALLOWED_SOURCES in closedcopies.refusal(
        "shop", namespace("copy", **{ALLOWED_SOURCES: "10.8.0.0/24"}), [], []
    )
