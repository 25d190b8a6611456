"""A restored Service gives up only the address that is taken, and the server's warnings are reported."""

from contextlib import nullcontext

import pytest

from steersman_common.volumes import standardclass
from steersman_storage.backup.restoring.writer import ObjectWriter, with_warnings
from tests.support.clusters import new_cluster
from tests.unit.control.sessions.plane import running_plane

TAKEN_ADDRESS, FREE_ADDRESS = "10.96.0.50", "10.96.0.51"
TAKEN_NODE_PORT, FREE_NODE_PORT = 30001, 30002


def service(name, address, node_port):
    spec = {"type": "NodePort", "clusterIP": address, "ports": [{"port": 80, "nodePort": node_port}]}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": "default", "uid": name},
        "spec": spec,
    }


async def restore_beside_another_service(address, node_port):
    """Return the restored Service's address and node port, and the warnings.

    Its name contains "nodeport", which must not decide what it gives up when the server's error quotes that name.
    """
    async with running_plane() as plane:
        await plane.client.create(service("other", TAKEN_ADDRESS, TAKEN_NODE_PORT))
        saved, warnings = service("web-nodeport", address, node_port), []
        writer = ObjectWriter(plane.client, warnings.append)
        await writer.write_all([saved], {}, lambda _document: nullcontext())
        spec = (await writer.current(saved))["spec"]
    return spec["clusterIP"], spec["ports"][0]["nodePort"], warnings


async def test_a_service_whose_address_is_taken_keeps_its_node_port():
    address, node_port, warnings = await restore_beside_another_service(TAKEN_ADDRESS, FREE_NODE_PORT)
    assert address != TAKEN_ADDRESS
    assert node_port == FREE_NODE_PORT
    assert len(warnings) == 1


async def test_a_service_whose_node_port_is_taken_keeps_its_address():
    address, node_port, warnings = await restore_beside_another_service(FREE_ADDRESS, TAKEN_NODE_PORT)
    assert address == FREE_ADDRESS
    assert node_port != TAKEN_NODE_PORT
    assert len(warnings) == 1


async def test_the_servers_warnings_about_a_restored_object_are_reported():
    saved, warnings = service("web", FREE_ADDRESS, FREE_NODE_PORT), []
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
