"""A member opens what released versions kept in an etcd."""

from __future__ import annotations

import json
import shutil

import pytest

from tests.compatibility.stored_data import ETCD_FORMATS, unpack
from tests.integration.served import InProcessCluster
from tests.integration.store.conftest import EtcdServers
from tests.integration.store.earlier import assert_unchanged


@pytest.fixture(params=sorted(ETCD_FORMATS))
def sample(request, tmp_path):
    return unpack(ETCD_FORMATS[request.param], tmp_path / "sample")


@pytest.fixture
def held(sample, tmp_path):
    """An etcd of one with the sample's data, at addresses of its own."""
    servers = EtcdServers(tmp_path / "servers", 1, "--force-new-cluster")
    shutil.copytree(sample / "etcd", tmp_path / "servers" / "e0")
    servers.start("e0")
    yield servers
    servers.stop()


async def test_every_object_in_an_etcd_is_answered_as_the_version_that_stored_it_did(sample, held, tmp_path):
    then = json.loads((sample / "objects.json").read_text())
    tls = {"store_ca": held.tls.ca, "store_cert": held.tls.certificate, "store_key": held.tls.key}
    cluster = InProcessCluster(tmp_path / "now", 1, store=f"etcd://127.0.0.1:{held.client_ports['e0']}", **tls)
    shutil.copy(sample / "encryption-keys.json", tmp_path / "now" / "control-1")
    async with cluster:
        rest, seen = cluster.rest(), 0
        await rest.until("/api/v1/secrets", lambda answer: answer.status == 200)  # it has read the sample's keys
        for path, before in then["lists"].items():
            if path.endswith("/events"):  # they end after an hour
                continue
            found = {item["metadata"]["uid"]: item for item in (await rest.get(path)).json["items"]}
            for item in before["items"]:
                now = found[item["metadata"]["uid"]]
                # This member's controllers may have gone on with some since; the others are as they were.
                if now["metadata"]["resourceVersion"] == item["metadata"]["resourceVersion"]:
                    assert_unchanged(path, now, item)
                    seen += 1
        assert seen > 50
        secret = (await rest.get("/api/v1/namespaces/shop/secrets/password")).json
        assert secret["data"]["password"] == "a25vd24tc2VjcmV0"
