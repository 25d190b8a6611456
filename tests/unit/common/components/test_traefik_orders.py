"""Generated orders of installing, reinstalling and removing Traefik, against the pure decisions.

Each object of an installation comes and goes by itself, between changes of the Ingresses. The model of Traefik follows
`shouldProcessIngress` in its provider kubernetesIngress.
"""

from __future__ import annotations

import random

import pytest

from steersman.types.ingress import Ingress
from steersman_common.components import detection, evidence, ingressclass, switches
from steersman_control.admission import defaultingressclass
from steersman_control.admission.chain import CREATE, Request, View
from steersman_control.member.bootstrap import ingress_class
from steersman_control.registry import REGISTRY
from tests.support import addons

SEEDS = 300
STEPS = 40
PARTS = {
    "class": [addons.traefik_class(), addons.traefik_class(default=False)],
    "role": [addons.cluster_role()],
    "definition": [addons.traefik_definition()],
    "workload": [addons.daemon_set("traefik:v3")],
}
APPLICATIONS = {
    "classless": addons.ingress("classless"),
    "field": addons.ingress("field", "traefik"),
    "annotation": addons.ingress("annotation", annotated="traefik"),
    "other-team": addons.ingress("other-team", annotated="traefik", namespace="team"),
    "nginx": addons.ingress("nginx", "nginx"),
    "ours": addons.ingress("ours", "steersman"),
}
ADDRESS_FIELDS = {"f:status": {"f:loadBalancer": {"f:ingress": {}}}}


class World:
    def __init__(self) -> None:
        self.settings = {}
        self.parts: dict[str, dict] = {}
        self.ingresses: dict[str, dict] = {}
        self.created = 0

    def objects(self, kind: str, _namespace: str = "") -> list[dict]:
        return [obj for obj in (ingress_class(default=True), *self.parts.values()) if obj["kind"] == kind]

    def create(self, name: str) -> None:
        self.created += 1
        template = APPLICATIONS[name]
        metadata = template["metadata"] | {"uid": f"{self.created:08}"}
        document = template | {"metadata": metadata, "spec": dict(template["spec"])}
        view = View(find=lambda *_: {"metadata": {"annotations": self.settings}}, objects=self.objects)
        defaultingressclass.admit(Request(CREATE, REGISTRY.find(kind="Ingress"), document), view)
        self.ingresses[name] = document

    def write_address(self, name: str, manager: str) -> None:
        document = self.ingresses[name]
        document["status"] = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
        document["metadata"]["managedFields"] = [{"manager": manager, "fieldsV1": ADDRESS_FIELDS}]

    def settle(self) -> None:
        objects = {"IngressClass": self.objects("IngressClass"), "Ingress": list(self.ingresses.values())}
        for component, record in detection.update(self.settings, evidence.find(self.parts.values()), objects).items():
            self.settings[switches.DETECTIONS[component]] = record.encode()
        for name in self.served_by_us():
            self.write_address(name, ingressclass.ACTOR)

    def served_by_us(self) -> set[str]:
        rule = ingressclass.Rule.of(ingressclass.class_controllers(self.objects("IngressClass")), self.settings)
        return {name for name, document in self.ingresses.items() if rule.serves(Ingress.from_dict(document))}

    def served_by_traefik(self) -> set[str]:
        """Without its ClusterRole, Traefik has a Role in its own namespace, and needs its CRDs for the login."""
        if "workload" not in self.parts or not {"role", "definition"} & self.parts.keys():
            return set()
        names = set()
        for name, document in self.ingresses.items():
            ingress = Ingress.from_dict(document)
            if ingress.spec.ingress_class_name:
                is_its_class = ingress.spec.ingress_class_name == "traefik" and {"class", "role"} <= self.parts.keys()
            else:
                is_its_class = ingressclass.class_of(ingress) in ("", "traefik")
            if is_its_class and ("role" in self.parts or ingress.namespace == "default"):
                names.add(name)
        return names

    def step(self, choices: random.Random, *, publishes: bool) -> str:
        name = choices.choice([*PARTS, *APPLICATIONS])
        if self.parts.pop(name, None) or self.ingresses.pop(name, None):
            action = f"delete {name}"
        elif name in PARTS:
            self.parts[name] = choices.choice(PARTS[name])
            action = f"create {name}"
        else:
            self.create(name)
            action = f"create {name}"
        self.settle()
        if publishes:
            for served in self.served_by_traefik():
                self.write_address(served, "traefik")
            self.settle()
        return action


@pytest.mark.parametrize("publishes", [True, False], ids=["Traefik writes addresses", "Traefik writes no address"])
def test_no_protected_application_is_served_without_its_login(publishes):
    """If Traefik writes no address, an application that was open before it came stays open beside it, until it leaves."""
    protections = 0
    for seed in range(SEEDS):
        choices = random.Random(seed)
        world = World()
        history = []
        protected: set[str] = set()
        for _ in range(STEPS):
            was_open = world.served_by_us()
            history.append(world.step(choices, publishes=publishes))
            protected |= world.served_by_traefik()
            exposed = protected & world.served_by_us()
            if not publishes:
                assert exposed <= was_open, f"seed {seed}: {history}"
                exposed = exposed if not evidence.find(world.parts.values()) else set()
            assert not exposed, f"seed {seed}: {history}"
        protections += len(protected)
    assert protections > SEEDS


def test_ingress_that_traefik_cannot_serve_stays_served():
    for seed in range(SEEDS):
        choices = random.Random(seed)
        world = World()
        for _ in range(STEPS):
            before = world.served_by_us() & {"nginx", "ours"}
            world.step(choices, publishes=True)
            assert before & world.ingresses.keys() <= world.served_by_us(), f"seed {seed}"


def test_workload_of_one_team_does_not_stop_the_ingress_of_another():
    world = World()
    world.parts["definition"] = addons.traefik_definition()
    world.create("other-team")
    world.settle()
    world.parts["workload"] = addons.daemon_set("traefik:v3")
    world.settle()
    del world.parts["workload"]
    world.settle()
    assert world.served_by_us() == {"other-team"}


NGINX_FLAG = {"args": ["--providers.kubernetesIngressNGINX"]}
NGINX_VARIABLE = {"env": [{"name": "TRAEFIK_PROVIDERS_KUBERNETESINGRESSNGINX", "value": "true"}]}


@pytest.mark.parametrize("order", [("role", "workload"), ("workload", "role")])
@pytest.mark.parametrize(
    ("namespace", "settings", "stays_served"),
    [
        ("traefik", NGINX_FLAG, False),
        ("kube-system", NGINX_VARIABLE, False),
        ("edge", {"args": ["--providers.kubernetesingressnginx.ingressclass=nginx"]}, False),
        ("traefik", {"args": ["--providers.kubernetesingress"]}, True),
        ("traefik", {"args": ["--providers.kubernetesingressnginx=false"]}, True),
        ("team", NGINX_FLAG, True),
    ],
)
def test_ingress_of_traefiks_nginx_provider_is_not_served_after_its_removal(order, namespace, settings, stays_served):
    world = World()
    world.ingresses["site"] = addons.ingress("site", annotated="nginx")
    world.ingresses["site"]["metadata"]["uid"] = "site"
    world.settle()
    world.parts["binding"] = addons.cluster_role_binding("traefik", "edge")
    world.parts["role"] = addons.cluster_role()
    world.parts["workload"] = addons.daemon_set("traefik:v3", namespace, **settings)
    world.settle()
    assert world.served_by_us() == {"site"}

    for part in order:
        del world.parts[part]
        world.settle()

    assert world.served_by_us() == ({"site"} if stays_served else set())
