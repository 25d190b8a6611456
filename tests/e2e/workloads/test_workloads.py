"""StatefulSets and DaemonSets with real containers: names that stay, rollouts that mend themselves, a pod on each node."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.types import DaemonSet, Pod, StatefulSet
from tests.e2e.raised import BUSYBOX, Lab, eventually, service


def workload(kind: str, name: str, script: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "c", "image": BUSYBOX, "command": ["sh", "-c", script]}
    body = {"terminationGracePeriodSeconds": 0, "containers": [container]}
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": body}
    spec |= {"selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


@pytest.mark.release
def test_members_find_each_other_by_name_and_a_stuck_rollout_goes_on(lab: Lab, namespace: str) -> None:
    def db(script: str) -> dict[str, Any]:
        return workload("StatefulSet", "db", script, replicas=3, serviceName="db")

    headless = service("db")
    headless["spec"] |= {"clusterIP": "None", "publishNotReadyAddresses": True}
    first_name = f"db-0.db.{namespace}.svc.cluster.local"
    find = f"until nslookup {first_name} >/dev/null; do sleep 0.1; done; hostname; exec sleep 3600"
    lab.apply(headless, db(find), namespace=namespace)
    names = ["db-0", "db-1", "db-2"]
    first = lab.wait_ready(namespace, *names)
    for name in names:
        eventually(lambda name=name: lab.log(namespace, name) == [name], f"{name} found the first of them")

    lab.apply(db("exit 1"), namespace=namespace)

    def fails(pod: Pod) -> bool:
        return pod.uid != first[2].uid and any(one.restart_count for one in pod.status.container_statuses)

    lab.wait(Pod, "db-2", fails, namespace)
    lab.apply(db(f"echo mended; {find}"), namespace=namespace)
    lab.wait(
        StatefulSet, "db", lambda sts: sts.status.available_replicas == sts.status.updated_replicas == 3, namespace
    )
    assert [lab.log(namespace, name)[0] for name in names] == ["mended"] * 3


@pytest.mark.release
def test_a_daemon_set_is_on_every_node_and_stays_when_one_is_drained(lab: Lab, namespace: str) -> None:
    lab.apply(workload("DaemonSet", "log", "exec sleep 3600"), namespace=namespace)
    nodes = lab.nodes
    lab.wait(DaemonSet, "log", lambda ds: ds.status.number_available == len(nodes), namespace)
    before = {pod.spec.node_name: pod.uid for pod in lab.ready_pods(namespace)}
    assert sorted(before) == sorted(nodes)
    refused = lab.run("drain", nodes[0])
    assert "cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore)" in refused.stderr
    lab.steer("uncordon", nodes[0])
    assert {pod.spec.node_name: pod.uid for pod in lab.ready_pods(namespace)} == before
    lab.client.delete(Pod, lab.pods(namespace)[0].name, namespace)
    eventually(
        lambda: len({pod.uid for pod in lab.ready_pods(namespace)} - set(before.values())) == 1, "it is replaced"
    )


def test_a_member_finds_its_data_again(lab: Lab, namespace: str) -> None:
    db = workload("StatefulSet", "db", "hostname >> /data/log; cat /data/log; exec sleep 3600", serviceName="db")
    db["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    wanted = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
    db["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": wanted}]
    lab.apply(db, namespace=namespace)
    (first,) = lab.wait_ready(namespace, "db-0")
    lab.client.delete(Pod, "db-0", namespace)
    lab.wait(Pod, "db-0", lambda pod: pod.uid != first.uid and pod.ready, namespace)
    eventually(lambda: lab.log(namespace, "db-0") == ["db-0", "db-0"], "it reads what it wrote before")
