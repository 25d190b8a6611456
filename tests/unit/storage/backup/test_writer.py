"""A restored Service gives up only the address that is taken, and the server's warnings are reported."""

from contextlib import nullcontext

import pytest

from steersman_common.volumes import standardclass
from steersman_storage.backup.writer import ObjectWriter, with_warnings
from tests.support.clusters import new_cluster
from tests.unit.control.sessions.plane import running_plane


def service(name, address, node_port):
    spec = {"type": "NodePort", "clusterIP": address, "ports": [{"port": 80, "nodePort": node_port}]}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": "default", "uid": name},
        "spec": spec,
    }


@pytest.mark.parametrize(
    ("address", "node_port", "kept"), [("10.96.0.50", 30002, (False, True)), ("10.96.0.51", 30001, (True, False))]
)
async def test_the_name_of_a_service_does_not_decide_which_address_it_loses(address, node_port, kept):
    async with running_plane() as plane:
        await plane.client.create(service("other", "10.96.0.50", 30001))
        saved, warnings = service("web-nodeport", address, node_port), []
        writer = ObjectWriter(plane.client, warnings.append)
        await writer.write_all([saved], {}, lambda _document: nullcontext())
        spec = (await writer.current(saved))["spec"]
    assert (spec["clusterIP"] == address, spec["ports"][0]["nodePort"] == node_port) == kept
    assert len(warnings) == 1


async def test_the_servers_warnings_about_a_restored_object_are_reported():
    saved, warnings = service("web", "10.96.0.50", 30001), []
    saved["spec"] = {"clusterIP": "None", "sessionAffinity": "ClientIP"}
    async with running_plane() as plane:
        client = with_warnings(plane.client, lambda document, text: warnings.append((document["kind"], text)))
        await ObjectWriter(client, pytest.fail).write_all([saved], {}, lambda _document: nullcontext())
    assert warnings == [("Service", "spec.SessionAffinity is ignored for headless services")]


async def test_a_saved_class_standard_replaces_the_placeholder():
    _, client = new_cluster()
    await client.create(standardclass.placeholder())
    saved = standardclass.placeholder() | {"metadata": {"name": "standard", "uid": "own"}, "reclaimPolicy": "Retain"}

    await ObjectWriter(client, pytest.fail).write_all([saved], {}, lambda _document: nullcontext())

    assert (await client.get("storageclasses", "standard"))["reclaimPolicy"] == "Retain"
