"""Clusters of the previous release, as the upgrade checks see them."""

from __future__ import annotations

from types import SimpleNamespace

from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_installer.upgradecheck.hosts import HostFacts
from steersman_installer.upgradecheck.state import Cluster
from steersman_installer.upgradecheck.table import CHECKS, KINDS
from tests.support.clusters import bootstrapped

UNIT = "control_unit=ExecStart=/bin/steer-control run\n"


def old_cluster(*objects, facts=UNIT):
    """A cluster with these objects, whose one member, control-1, reported `facts`."""
    documents = {kind.partition(".")[0]: [] for kind in (*KINDS, "nodes")}
    for item in objects:
        plural = min((name for name in documents if name.startswith(item["kind"].lower()[:-1])), key=len)
        documents[plural].append(item | {"metadata": {"uid": item["metadata"]["name"]} | item["metadata"]})
    return Cluster(PREVIOUS_RELEASE, {"control-1": ""}, documents, {"control-1": HostFacts(facts)})


def affected(name, cluster):
    """Return what one check finds."""
    (check,) = (check for check in CHECKS if check.name == name)
    found = sorted(check.find(cluster))
    assert not cluster.gaps
    return found


async def cluster_of(version, monkeypatch):
    async def status(_client):
        return SimpleNamespace(version=version, members=[])

    client = await bootstrapped()
    monkeypatch.setattr(type(client), "cluster_status", status)
    return client
