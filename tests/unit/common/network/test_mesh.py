from __future__ import annotations

import pytest

from steersman.types import Service
from steersman_common.network import mesh


def service(label: str = "", name: str = "web", **spec) -> Service:
    labels = {mesh.LABEL: label} if label else {}
    metadata = {"name": name, "namespace": "default", "labels": labels}
    return Service.from_dict(
        {"metadata": metadata, "spec": {"clusterIP": "10.96.0.7", "ports": [{"port": 80}], **spec}}
    )


@pytest.mark.parametrize(
    ("own", "namespace", "mode"),
    [
        ("", "", ""),
        ("", "enabled", "enabled"),
        ("strict", "enabled", "strict"),
        ("disabled", "strict", ""),
        ("?", "", ""),
    ],
)
def test_a_services_own_label_counts_before_its_namespaces(own, namespace, mode):
    assert mesh.mode(service(own), {mesh.LABEL: namespace}) == mode


def test_services_without_an_address_and_the_api_are_not_in_it():
    assert not mesh.mode(service("enabled", clusterIP="None"), {})
    assert not mesh.mode(service("enabled", name="kubernetes"), {})


@pytest.mark.parametrize(
    ("port", "http"),
    [
        ({"port": 80}, True),
        ({"port": 80, "name": "tcp-x"}, False),
        ({"port": 80, "appProtocol": "redis"}, False),
        ({"port": 5000}, False),
        ({"port": 5000, "name": "grpc-api"}, True),
        ({"port": 5000, "appProtocol": "kubernetes.io/h2c"}, True),
        ({"port": 80, "protocol": "UDP"}, False),
    ],
)
def test_which_ports_carry_http(port, http):
    assert mesh.carries_http(service(ports=[port]).spec.ports[0]) == http


def test_numbers_in_annotations():
    held = Service.from_dict(
        {"metadata": {"name": "a", "annotations": {mesh.MAX_REQUESTS: "7", mesh.EJECT_AFTER: "x"}}}
    )
    assert (mesh.count(held, mesh.MAX_REQUESTS, 0), mesh.count(held, mesh.EJECT_AFTER, 5)) == (7, 5)
