"""What Prometheus is given to scrape: the addresses and labels that its documentation gives for each role of
Kubernetes' discovery.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Any

import msgspec
import pytest

from steersman_control.insight.targets import ROLES, Group, Objects, Targets, groups

P = "__meta_kubernetes_"
NODE = {
    "metadata": {"name": "node-1", "labels": {"kubernetes.io/os": "linux"}},
    "spec": {"providerID": "lab://node-1"},
    "status": {
        "addresses": [{"type": "Hostname", "address": "node-1"}, {"type": "InternalIP", "address": "10.0.0.5"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
    },
}
SERVICE = {
    "metadata": {"name": "web", "namespace": "shop", "annotations": {"prometheus.io/scrape": "true"}},
    "spec": {"type": "ClusterIP", "clusterIP": "10.96.0.7", "ports": [{"name": "http", "port": 80, "protocol": "TCP"}]},
}
POD = {
    "metadata": {
        "name": "web-1",
        "namespace": "shop",
        "uid": "u1",
        "labels": {"app": "web"},
        "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "{…}"},
        "ownerReferences": [{"kind": "ReplicaSet", "name": "web-x", "controller": True}],
    },
    "spec": {
        "nodeName": "node-1",
        "containers": [
            {
                "name": "main",
                "image": "web:v1",
                "ports": [{"name": "http", "containerPort": 8080}, {"containerPort": 9000, "protocol": "UDP"}],
            },
            {"name": "side", "image": "side:v1"},
        ],
        "initContainers": [{"name": "first", "image": "init:v1"}],
    },
    "status": {
        "phase": "Running",
        "podIP": "10.244.0.9",
        "hostIP": "10.0.0.5",
        "conditions": [{"type": "Ready", "status": "True"}],
        "containerStatuses": [{"name": "main", "containerID": "containerd://abc"}],
    },
}
OF_POD = {
    f"{P}namespace": "shop",
    f"{P}pod_name": "web-1",
    f"{P}pod_label_app": "web",
    f"{P}pod_labelpresent_app": "true",
    f"{P}pod_ip": "10.244.0.9",
    f"{P}pod_ready": "true",
    f"{P}pod_phase": "Running",
    f"{P}pod_node_name": "node-1",
    f"{P}pod_host_ip": "10.0.0.5",
    f"{P}pod_uid": "u1",
    f"{P}pod_controller_kind": "ReplicaSet",
    f"{P}pod_controller_name": "web-x",
}
OF_SERVICE = {
    f"{P}namespace": "shop",
    f"{P}service_name": "web",
    f"{P}service_type": "ClusterIP",
    f"{P}service_cluster_ip": "10.96.0.7",
    f"{P}service_annotation_prometheus_io_scrape": "true",
    f"{P}service_annotationpresent_prometheus_io_scrape": "true",
}


def of_container(name: str, image: str, container_id: str = "", init: str = "false") -> dict[str, str]:
    start = f"{P}pod_container_"
    return {f"{start}name": name, f"{start}image": image, f"{start}id": container_id, f"{start}init": init}


def of_port(name: str, number: str, protocol: str) -> dict[str, str]:
    start = f"{P}pod_container_port_"
    return {f"{start}name": name, f"{start}number": number, f"{start}protocol": protocol}


OF_MAIN = of_container("main", "web:v1", "containerd://abc")


def found(role: str, **documents: list[dict[str, Any]]) -> dict[str, dict[str, str]]:
    """Address -> labels of a role."""
    every: list[Group] = groups(role, Objects(documents))
    return {group["targets"][0]: group["labels"] for group in every}


def test_a_node_is_its_kubelet() -> None:
    assert found("node", Node=[NODE]) == {
        "10.0.0.5:10250": {
            "instance": "node-1",
            f"{P}node_name": "node-1",
            f"{P}node_provider_id": "lab://node-1",
            f"{P}node_label_kubernetes_io_os": "linux",
            f"{P}node_labelpresent_kubernetes_io_os": "true",
            f"{P}node_address_Hostname": "node-1",
            f"{P}node_address_InternalIP": "10.0.0.5",
        }
    }


def test_a_node_without_an_address_is_not_scraped() -> None:
    assert found("node", Node=[{"metadata": {"name": "new"}}]) == {}


def test_a_service_is_listed_by_its_dns_name() -> None:
    port = {f"{P}service_port_name": "http", f"{P}service_port_number": "80", f"{P}service_port_protocol": "TCP"}
    assert found("service", Service=[SERVICE]) == {"web.shop.svc:80": OF_SERVICE | port}
    outside = {
        "metadata": {"name": "db", "namespace": "shop"},
        "spec": {"type": "ExternalName", "externalName": "db.example", "ports": [{"port": 1}]},
    }
    (labels,) = found("service", Service=[outside]).values()
    assert labels[f"{P}service_external_name"] == "db.example"
    assert f"{P}service_cluster_ip" not in labels


def test_a_pod_is_a_target_for_each_port_and_for_each_container_without_one() -> None:
    every = groups("pod", Objects({"Pod": [POD]}))
    assert [(one["targets"][0], one["labels"]) for one in every] == [
        ("10.244.0.9", OF_POD | of_container("side", "side:v1")),
        ("10.244.0.9", OF_POD | of_container("first", "init:v1", init="true")),
        ("10.244.0.9:8080", OF_POD | OF_MAIN | of_port("http", "8080", "TCP")),
        ("10.244.0.9:9000", OF_POD | OF_MAIN | of_port("", "9000", "UDP")),
    ]


def test_a_pod_without_an_address_is_not_scraped() -> None:
    assert found("pod", Pod=[{**POD, "status": {"phase": "Pending"}}]) == {}


def test_endpoints_have_the_labels_of_their_service_and_pod_and_the_pods_other_ports() -> None:
    subset = {
        "addresses": [{"ip": "10.244.0.9", "nodeName": "node-1",
         "targetRef": {"kind": "Pod", "name": "web-1", "namespace": "shop"}}],
        "notReadyAddresses": [{"ip": "fd00::1", "hostname": "old"}],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
    }  # fmt: skip
    endpoints = {"metadata": {"name": "web", "namespace": "shop", "labels": {"a/b": "c"}}, "subsets": [subset]}
    shared = OF_SERVICE | {
        f"{P}endpoints_name": "web",
        f"{P}endpoints_label_a_b": "c",
        f"{P}endpoints_labelpresent_a_b": "true",
    }
    port = {f"{P}endpoint_port_name": "http", f"{P}endpoint_port_protocol": "TCP"}
    of_pod = {
        f"{P}endpoint_ready": "true",
        f"{P}endpoint_node_name": "node-1",
        f"{P}endpoint_address_target_kind": "Pod",
        f"{P}endpoint_address_target_name": "web-1",
    }
    assert found("endpoints", Endpoints=[endpoints], Service=[SERVICE], Pod=[POD]) == {
        "10.244.0.9:8080": shared | port | of_pod | OF_POD | OF_MAIN | of_port("http", "8080", "TCP"),
        "[fd00::1]:8080": shared | port | {f"{P}endpoint_ready": "false", f"{P}endpoint_hostname": "old"},
        "10.244.0.9:9000": shared | OF_POD | OF_MAIN | of_port("", "9000", "UDP"),
    }


def test_endpoint_slices_show_conditions_and_zone() -> None:
    endpoint = {
        "addresses": ["10.244.0.9"],
        "conditions": {"ready": True, "terminating": False},
        "zone": "a",
        "nodeName": "node-1",
        "targetRef": {"kind": "Pod", "name": "gone", "namespace": "shop"},
    }
    piece = {
        "metadata": {"name": "web-abc", "namespace": "shop", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "endpoints": [endpoint],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP", "appProtocol": "h2c"}],
    }
    assert found("endpointslice", EndpointSlice=[piece], Service=[SERVICE]) == {
        "10.244.0.9:8080": OF_SERVICE
        | {
            f"{P}endpointslice_name": "web-abc",
            f"{P}endpointslice_label_kubernetes_io_service_name": "web",
            f"{P}endpointslice_labelpresent_kubernetes_io_service_name": "true",
            f"{P}endpointslice_address_type": "IPv4",
            f"{P}endpointslice_address_target_kind": "Pod",
            f"{P}endpointslice_address_target_name": "gone",
            f"{P}endpointslice_endpoint_conditions_ready": "true",
            f"{P}endpointslice_endpoint_conditions_terminating": "false",
            f"{P}endpointslice_endpoint_node_name": "node-1",
            f"{P}endpointslice_endpoint_zone": "a",
            f"{P}endpointslice_port": "8080",
            f"{P}endpointslice_port_name": "http",
            f"{P}endpointslice_port_protocol": "TCP",
            f"{P}endpointslice_port_app_protocol": "h2c",
        }
    }


def test_an_ingress_is_a_target_for_each_path() -> None:
    rules = [{"host": "a.example", "http": {"paths": [{"path": "/x"}, {}]}}, {"host": "b.example"}]
    spec = {"ingressClassName": "main", "tls": [{"hosts": ["a.example"]}], "rules": rules}
    every = groups("ingress", Objects({"Ingress": [{"metadata": {"name": "web", "namespace": "shop"}, "spec": spec}]}))
    targets = [[one["labels"][f"{P}ingress_{name}"] for name in ("scheme", "host", "path")] for one in every]
    assert targets == [["https", "a.example", "/x"], ["https", "a.example", "/"], ["http", "b.example", "/"]]
    assert every[0]["labels"][f"{P}ingress_class_name"] == "main"


@dataclass(frozen=True)
class Stored:
    key: str
    value: bytes
    mod_revision: int = 1


async def test_a_page_is_rebuilt_only_when_its_objects_changed() -> None:
    stored = {"Pod": [Stored("a", msgspec.json.encode(POD))]}
    targets = Targets(lambda kind: stored.get(kind, []))
    first, together = await asyncio.gather(targets.page("pod"), targets.page("pod"))
    assert len(msgspec.json.decode(first)) == 4
    stored["Event"] = [Stored("b", b"{}", 2)]
    assert first is together is await targets.page("pod")
    stored["Pod"] = [Stored("a", msgspec.json.encode({**POD, "status": {"podIP": "10.1.1.1"}}), 3)]
    assert b"10.1.1.1" in await targets.page("pod")
    stored["Pod"] = []
    assert await targets.page("pod") == b"[]"


async def test_a_members_target_has_its_name() -> None:
    subset = {"addresses": [{"ip": "10.0.0.1"}, {"ip": "10.0.0.2"}], "ports": [{"name": "https", "port": 6443}]}
    endpoints = {"metadata": {"name": "kubernetes", "namespace": "default"}, "subsets": [subset]}
    stored = {"Endpoints": [Stored("a", msgspec.json.encode(endpoints))]}
    targets = Targets(lambda kind: stored.get(kind, []), lambda: {"10.0.0.2:6443": "control-2"})
    page = msgspec.json.decode(await targets.page("endpoints"))
    assert [group["labels"].get("__meta_steersman_member_name") for group in page] == [None, "control-2"]


@pytest.mark.parametrize("role", ROLES)
def test_a_role_without_objects_has_no_targets(role: str) -> None:
    assert groups(role, Objects({})) == []


def test_an_annotated_pod_takes_the_place_of_its_annotated_service() -> None:
    annotations = {"prometheus.io/scrape": "true", "prometheus.io/port": "8080"}
    pod = {**POD, "metadata": {**POD["metadata"], "annotations": annotations}}
    address = {"ip": "10.244.0.9", "targetRef": {"kind": "Pod", "namespace": "shop", "name": "web-1"}}
    endpoints = {"metadata": SERVICE["metadata"], "subsets": [{"addresses": [address], "ports": [{"port": 8080}]}]}
    objects = Objects({"Pod": [pod], "Service": [SERVICE], "Endpoints": [endpoints]})
    assert {group["labels"]["__meta_steersman_scraped_service_name"] for group in groups("pod", objects)} == {"web"}
    assert groups("endpoints", objects)[0]["labels"]["__meta_steersman_scraped_elsewhere"] == "true"


@pytest.mark.parametrize("annotations", [{}, {"prometheus.io/scrape": "true", "prometheus.io/port": "8080"}])
def test_a_service_of_another_namespace_neither_hides_nor_renames_a_pods_target(annotations: dict[str, str]) -> None:
    pod = {**POD, "metadata": {**POD["metadata"], "annotations": annotations}}
    address = {"ip": "10.244.0.9", "targetRef": {"kind": "Pod", "namespace": "shop", "name": "web-1"}}
    subsets = [{"addresses": [address], "ports": [{"port": 8080}]}]
    foreign = {**SERVICE, "metadata": {**SERVICE["metadata"], "namespace": "other", "name": "a"}}

    def scraped(*services: dict) -> list:
        endpoints = [{"metadata": service["metadata"], "subsets": subsets} for service in services]
        objects = Objects({"Pod": [pod], "Service": services, "Endpoints": endpoints})
        targets = (*groups("pod", objects), *groups("endpoints", objects))
        asked_for = [group for group in targets if "__meta_steersman_scraped_elsewhere" not in group["labels"]]
        # The job `services` drops the targets for ports that the Endpoints do not list.
        return [group for group in asked_for if group["targets"] == ["10.244.0.9:8080"]]

    assert scraped(SERVICE, foreign) == scraped(SERVICE)
