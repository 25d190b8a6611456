"""A write to kube-system removes only the settings that it names."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from steersman_common import settings
from tests.support.clusters import bootstrapped

PERIOD, TRAEFIK = "steersman.io/trash-period", "steersman.io/component-traefik"
SOURCES = "steersman.io/allowed-source-cidrs"  # any namespace can have it, so it is no setting of the cluster
LABELS = {"pod-security.kubernetes.io/enforce": "privileged"}


def manifest(name="kube-system", **metadata):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": LABELS, **metadata}}


async def annotations(client, name="kube-system"):
    stored = (await client.get("namespaces", name))["metadata"].get("annotations", {})
    return {key: value for key, value in stored.items() if key.startswith("steersman.io/")}


async def patch(client, body, **options):
    await client.patch("namespaces", "kube-system", body, **options)


@pytest.fixture
async def client():
    client = await bootstrapped(balance_on_nodes=True, disabled=["traefik"])
    await patch(client, {"metadata": {"annotations": {PERIOD: "720h", "steersman.io/detected-servicelb": "{}"}}})
    return client


OMISSIONS = {
    "update": lambda client: client.update(manifest()),
    "update of the status": lambda client: client.update(manifest(), subresource="status"),
    "merge patch": lambda client: patch(client, {"metadata": {"annotations": None}}),
    "strategic patch": lambda client: patch(
        client, {"metadata": {"annotations": {"$patch": "replace", "team": "a"}}}, format="strategic"
    ),
    "JSON patch": lambda client: patch(
        client, [{"op": "add", "path": "/metadata/annotations", "value": {"team": "a"}}], format="json"
    ),
    "apply": lambda client: client.apply(manifest(annotations=None)),
    "server-side apply": lambda client: client.apply(manifest(annotations=None), server_side=True, force=True),
}


@pytest.mark.parametrize("write", OMISSIONS.values(), ids=OMISSIONS)
async def test_omitted_settings_are_kept(client, write):
    before = await annotations(client)
    await write(client)
    assert await annotations(client) == before
    assert (before[PERIOD], before[TRAEFIK]) == ("720h", "disabled")


async def test_a_replacement_sets_what_it_names_and_drops_what_is_no_setting(client):
    before = await annotations(client)
    await patch(client, {"metadata": {"annotations": {SOURCES: "10.0.0.0/8"}}})
    replaced = await client.update(manifest(annotations={PERIOD: "0"}))
    assert await annotations(client) == before | {PERIOD: "0"}
    assert replaced["metadata"]["labels"].items() >= LABELS.items()


async def test_another_namespace_keeps_nothing(client):
    await client.create(manifest("shop", annotations={PERIOD: "1h"}))
    await client.update(manifest("shop"))
    assert await annotations(client, "shop") == {}


@pytest.mark.parametrize(
    ("body", "format_name"),
    [
        ({"metadata": {"annotations": {PERIOD: None}}}, "merge"),
        ({"metadata": {"annotations": {PERIOD: None}}}, "strategic"),
        ([{"op": "remove", "path": "/metadata/annotations/steersman.io~1trash-period"}], "json"),
    ],
)
async def test_a_patch_removes_the_setting_that_it_names(client, body, format_name):
    before = await annotations(client)
    await patch(client, body, format=format_name)
    del before[PERIOD]
    assert await annotations(client) == before


@pytest.mark.parametrize("options", [{}, {"server_side": True, "force": True}])
async def test_an_apply_removes_only_what_its_earlier_manifest_had(client, options):
    before = await annotations(client)
    await client.apply(manifest(annotations={PERIOD: "0"}), **options)
    await client.apply(manifest(), **options)
    del before[PERIOD]
    assert await annotations(client) == before


async def test_an_apply_that_owned_the_empty_map_keeps_settings_without_an_owner(client):
    """The migration's annotations have no owner."""
    before = await annotations(client)
    others = [{"manager": "other", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1"}]
    others[0]["fieldsV1"] = {"f:spec": {}}
    await patch(client, {"metadata": {"managedFields": others}})
    await client.apply(manifest(annotations={}), server_side=True)
    await client.apply(manifest(), server_side=True)
    assert await annotations(client) == before


def test_every_documented_setting_of_kube_system_is_kept():
    """Another test requires the reference to list every annotation in the code."""
    page = (Path(__file__).parents[5] / "docs/reference/annotations.md").read_text()
    section = page.partition("### Cluster settings")[2].partition("\n#")[0]
    rows = re.findall(r"^\|([^|]*)\|[^|]*`kube-system`", page, re.MULTILINE)
    documented = set(re.findall(r"`(steersman\.io/[-\w]+)`", " ".join((section, *rows))))
    assert documented | {"steersman.io/created-by-version"} == settings.ALL
