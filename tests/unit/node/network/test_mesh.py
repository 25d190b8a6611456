import asyncio
import datetime as dt
import sys
from unittest.mock import Mock

import msgspec
import pytest

from steersman.clock import ManualClock
from steersman.types import Service
from steersman_common.network import mesh
from steersman_common.process.cancellation import cancel_and_wait
from steersman_node.network.mesh import NODE, Certificate, Mesh, StoredCertificates
from steersman_node.state.assignments import Assignments
from tests.unit.node.conftest import settle


async def test_unused_certificates_are_deleted_once_they_expire(tmp_path, monkeypatch):
    async def inline(work):
        work()

    clock, file = ManualClock(), tmp_path / "mesh.json"
    monkeypatch.setattr(
        "steersman_node.controlplane.credentials.life", lambda days: (None, clock.now() + dt.timedelta(int(days)))
    )
    expired, valid = Certificate(b"-1", b""), Certificate(b"1", b"")
    file.write_bytes(msgspec.json.encode(StoredCertificates(b"", {NODE: expired, "a/old": expired, "a/new": valid})))
    assignments = Mock(pods={}, objects={"Namespace": {}, "Service": {}})
    task = asyncio.create_task(Mesh(tmp_path, ("n", ""), assignments, *[Mock()] * 4, clock, Mock(), inline).run())
    await settle()
    await cancel_and_wait(task)
    assert set(msgspec.json.decode(file.read_bytes())["certificates"]) == {NODE, "a/new"}


def test_a_node_outside_the_mesh_does_not_load_envoys_modules(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "steersman_node.envoy.mesh", None)  # importing it now fails
    assignments = Mock(objects={"Namespace": {}, "Service": {}})
    assert Mesh(tmp_path, ("n", ""), assignments, *[Mock()] * 4, ManualClock(), Mock()).member() is None


@pytest.mark.parametrize(("listens", "enforced"), [(True, {"a/strict", "a/enabled"}), (False, {"a/strict"})])
def test_strict_services_stay_closed_without_envoy(tmp_path, listens, enforced):
    assignments = Assignments()
    for mode in mesh.MODES:
        metadata = {"name": mode, "namespace": "a", "labels": {mesh.LABEL: mode}}
        assignments.services[f"a/{mode}"] = Service.from_dict(
            {"metadata": metadata, "spec": {"clusterIP": "10.96.0.7"}}
        )
    view = Mesh(tmp_path, ("n", ""), assignments, Mock(), Mock(), lambda: listens, Mock(), ManualClock(), Mock()).view()
    assert (view.modes.keys(), view.listens) == (enforced, listens)
