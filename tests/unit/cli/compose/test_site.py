"""Whether a cluster is a lab, and whether this machine is one of its nodes, also with members of 0.9.0."""

from unittest.mock import AsyncMock

import pytest

from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1 import cluster_pb2
from steersman_cli.compose.conversion.origins import Site
from steersman_cli.compose.releases import _site
from steersman_common.nodes import machines


def node(name, machine_id, boot_id):
    return Node.from_dict(
        {"metadata": {"name": name}, "status": {"nodeInfo": {"machineID": machine_id, "bootID": boot_id}}}
    )


@pytest.fixture
def read(tmp_path, monkeypatch):
    """Ask a cluster whose CA is `ca`. This machine has one lab, with the CA "lab"."""
    (tmp_path / "labs/one/pki").mkdir(parents=True)
    (tmp_path / "labs/one/pki/ca.crt").write_text("lab")
    monkeypatch.setattr(_site, "_LABS", tmp_path / "labs")
    monkeypatch.setattr(machines, "this_machine", lambda: machines.Machine("m", "b"))

    async def read(location, nodes, *, ca="server", host="127.0.0.1"):
        (tmp_path / "ca.crt").write_text(ca)
        client = AsyncMock()
        client.transport.unary.side_effect = [location or ApiError("MethodNotAllowed", "unknown")]
        client.list.side_effect = [ApiError("Forbidden", "no") if nodes is None else nodes]
        return await _site.read(client, ClusterConfig("c", (f"{host}:7443",), tmp_path / "ca.crt", None, None))

    return read


async def test_a_user_who_may_not_list_nodes_still_learns_where_steer_runs(read):
    assert await read(cluster_pb2.Location(node="a"), None) == Site(False, "a", None)
    assert await read(cluster_pb2.Location(is_lab=True), None, host="192.0.2.1") == Site(True, None, None)


@pytest.mark.parametrize(
    ("ca", "host", "is_lab"), [("lab", "127.0.0.1", True), ("server", "127.0.0.1", False), ("lab", "192.0.2.1", False)]
)
async def test_with_old_members_only_a_labs_ca_at_its_address_is_a_lab(read, ca, host, is_lab):
    assert (await read(None, None, ca=ca, host=host)).is_lab == is_lab


async def test_a_node_is_recognized_only_by_both_ids(read):
    others = [node("clone", "m", "other"), node("host-of-this-container", "other", "b")]
    assert (await read(None, others)).node is None
    assert (await read(None, [*others, node("a", "m", "b")])).node == "a"
    assert machines.node_of(machines.Machine("", "b"), [node("a", "", "b")]) is None
