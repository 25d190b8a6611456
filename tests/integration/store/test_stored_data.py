"""A member opens what every format's version stored, whole, and leaves alone what a newer version did."""

from __future__ import annotations

import json
import shutil

import pytest

from steersman_common.pods.failover import DEFAULT_TOLERATION
from steersman_common.settings import RETIRED_SWITCHES
from steersman_control.raft.format import FORMAT, NewerFormatError
from tests.compatibility.stored_data import FORMATS, unpack
from tests.integration.served import InProcessCluster, config_map
from tests.integration.store.earlier import assert_unchanged

LONG_S = 1e10  # of history: what was answered then can be read at its very revision


def member_on(sample, folder):
    """A cluster of one, not started, whose member finds the sample's data."""
    cluster = InProcessCluster(folder, 1, history_age_s=LONG_S)
    shutil.copy(sample / "member" / "encryption-keys.json", folder / "control-1")
    shutil.copytree(sample / "member" / "raft", folder / "control-1-data" / "raft", dirs_exist_ok=True)
    return cluster


@pytest.mark.parametrize("number", sorted(FORMATS))
async def test_every_object_is_answered_as_the_version_that_stored_it_did(number, tmp_path):
    sample = unpack(FORMATS[number], tmp_path / "sample")
    then = json.loads((sample / "objects.json").read_text())
    at = f"resourceVersion={then['revision']}&resourceVersionMatch=Exact"
    async with member_on(sample, tmp_path / "now") as cluster:
        rest, seen = cluster.rest(), 0
        await rest.until("/api/v1/secrets", lambda answer: answer.status == 200)  # it has read the sample's keys
        for path, before in then["lists"].items():
            answer = await rest.get(f"{path}?{at}")
            assert answer.status == 200, answer.body
            found = {item["metadata"]["uid"]: item for item in answer.json["items"]}
            assert found.keys() == {item["metadata"]["uid"] for item in before["items"]}, path
            for item in before["items"]:
                assert_unchanged(path, found[item["metadata"]["uid"]], item)
            seen += len(found)
        assert seen > 200
        secret = (await rest.get("/api/v1/namespaces/shop/secrets/password")).json
        assert secret["data"]["password"] == "a25vd24tc2VjcmV0"
        await rest.made("/api/v1/namespaces/shop/configmaps", config_map("after"))


async def test_data_of_a_newer_format_is_refused_and_not_changed(tmp_path):
    cluster = member_on(unpack(FORMATS[FORMAT], tmp_path / "sample"), tmp_path / "now")
    folder = tmp_path / "now" / "control-1-data"
    (folder / "raft" / "format").write_text(f"{FORMAT + 1}\n")
    before = {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    with pytest.raises(NewerFormatError, match="a newer version wrote this directory"):
        await cluster.start()
    await cluster.stop()
    after = {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != "LOCK"}
    assert after == before


async def test_a_member_migrates_the_oldest_data_and_opens_no_port(tmp_path):
    sample = unpack(FORMATS[min(FORMATS)], tmp_path / "sample")
    then = json.loads((sample / "objects.json").read_text())["lists"]
    async with member_on(sample, tmp_path / "now") as cluster:
        rest = cluster.rest()
        system = await rest.until("/api/v1/namespaces/kube-system", lambda answer: b"trash-period" in answer.body)
        settings = system.json["metadata"]["annotations"]
        assert {settings[switch] for switch in RETIRED_SWITCHES} == {"true"}
        assert settings.keys().isdisjoint(("steersman.io/api-over-ipv6", "steersman.io/proxy-health-check"))
        for before in then["/apis/apps/v1/deployments"]["items"]:
            path = "/apis/apps/v1/namespaces/{namespace}/deployments/{name}".format(**before["metadata"])
            assert (await rest.get(path)).json["metadata"]["generation"] == before["metadata"]["generation"]
        pods = {pod["metadata"]["uid"]: pod for pod in (await rest.get("/api/v1/pods")).json["items"]}
        replicas = [
            pod for pod in then["/api/v1/pods"]["items"] if "pod-template-hash" in pod["metadata"].get("labels", ())
        ]
        assert replicas
        for before in replicas:
            assert pods[before["metadata"]["uid"]]["metadata"]["annotations"][DEFAULT_TOLERATION] == "true"
