"""The scenario for the EndpointSlices and Endpoints of a Service."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import (
    CORE,
    LABELS,
    PODS,
    Scenario,
    change_pods,
    change_spec,
    create_node,
    create_pod,
)
from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

SERVICE = f"{CORE}/services/s"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/$NS/endpointslices"


def endpoints(rng: Random) -> Scenario:
    spec = {"selector": LABELS, "ports": [{"name": "a", "port": 80}]}
    spec |= _service_settings(rng) | some(rng, 0.3, clusterIP=["None"])
    service = {"metadata": {"name": "s", "labels": LABELS}, "spec": spec}

    def changes() -> list[Step]:
        rare = (
            Step("merge", SERVICE, {"metadata": {"labels": {"b": "c"}}}),
            change_spec(SERVICE, type="ExternalName", externalName="a.example.test"),
            Step("delete", SERVICE),
        )
        return [
            _create_backend(rng, rng.choice("cd")),
            *2 * [change_spec(SERVICE, **_service_settings(rng))],
            change_pods(rng, "unready", "ready", "exited", "relabelled"),
            change_pods(rng, "held", "released", "deleted"),
            rng.choice(rare),
        ]

    setup = [
        create_node(2),
        _create_backend(rng, "a"),
        _create_backend(rng, "b"),
        Step("create", f"{CORE}/services", service),
    ]
    return Scenario(setup, changes, [SLICES, f"{CORE}/endpoints", PODS])


def _service_settings(rng: Random) -> Json:
    port = {"name": "a", "port": 80, "targetPort": rng.choice((8080, "web", "absent"))}
    port |= some(rng, 0.3, appProtocol=["http"], protocol=["UDP"])
    return some(
        rng,
        0.3,
        publishNotReadyAddresses=(True, False),
        trafficDistribution=("PreferClose", "PreferSameNode", None),
        ports=([port], [port, {"name": "b", "port": 81}]),
        selector=(LABELS, {"app": "other"}, None),
    )


def _create_backend(rng: Random, name: str) -> Step:
    port = {"name": "web", "containerPort": rng.choice((80, 8080))}
    container = {"name": "c", "image": rng.choice(("v1", "v1", "bad1")), "ports": [port]}
    dns = some(rng, 0.4, hostname=[name], subdomain=["s"])
    return create_pod(name, containers=[container], nodeName=f"$ID-{rng.randint(1, 2)}", **dns)
