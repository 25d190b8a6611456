"""Which backends a namespace's routes may use. Nothing here opens a connection."""

from __future__ import annotations

import pytest
import yaml

from steersman.types import ObjectMeta, Service
from steersman.types.networking import NetworkPolicy, PodPeer
from steersman.types.proxy import AddressBlock, Route
from steersman_common.network.networkpolicies import read
from steersman_control.ingress import ingresses
from steersman_control.ingress.reach import Network, Reach
from tests.unit.control.ingress.asking import ingress, rule

AUTH = Service.from_dict(
    {
        "metadata": {"name": "auth", "namespace": "b"},
        "spec": {"selector": {"app": "auth"}, "ports": [{"port": 80, "targetPort": 4180}]},
    }
)
POD = PodPeer(metadata=ObjectMeta(labels={"app": "auth", "tier": "inner"}), address="10.244.1.5")
NO_EGRESS = "{podSelector: {}, policyTypes: [Egress]}"


def checked(url: str, **policies: str) -> tuple[Route, Reach]:
    """The route of an Ingress in `default` with this auth-url, given a policy's spec for some namespaces."""
    parsed = {
        namespace: [
            read(
                NetworkPolicy.from_dict(
                    {"metadata": {"name": "p", "namespace": namespace}, "spec": yaml.safe_load(spec)}
                )
            )
        ]
        for namespace, spec in policies.items()
    }
    namespaces = {"default": ObjectMeta(labels={"team": "a"})}
    reach = Reach(Network(lambda _kind, key: AUTH if key == "b/auth" else None, namespaces, parsed, lambda _: [POD]))
    [translated] = ingresses.translate(ingress(rule("/"), auth_url=url)).routes
    return reach.rule(translated.rule).route, reach


@pytest.mark.parametrize(
    "host", ["127.0.0.1", "localhost", "0.0.0.0", "[::1]", "[::ffff:127.0.0.1]", "169.254.0.7", "[fe80::1]", "$host:81"]
)
def test_the_nodes_own_addresses_are_refused(host):
    assert checked(f"http://{host}/")[0].status == 503


def test_the_proxy_may_ask_itself():
    assert checked("https://$host/auth", default=NO_EGRESS)[0].external_auth.backend.address == "127.0.0.1:443"


@pytest.mark.parametrize(
    ("policy", "allowed"),
    [
        ("{podSelector: {}}", False),
        ("{podSelector: {matchLabels: {tier: inner}}}", False),
        ("{podSelector: {matchLabels: {app: other}}}", True),
        ("{podSelector: {}, ingress: [{from: [{podSelector: {}}]}]}", False),
        ("{podSelector: {}, ingress: [{from: [{namespaceSelector: {matchLabels: {team: c}}}]}]}", False),
        (
            "{podSelector: {}, ingress: [{from: [{namespaceSelector: {}, podSelector: {matchLabels: {x: z}}}]}]}",
            True,
        ),
        ("{podSelector: {}, ingress: [{ports: [{port: 4180}]}]}", True),
        ("{podSelector: {}, ingress: [{ports: [{port: 80}]}]}", False),
    ],
)
def test_another_namespaces_service_is_reached_as_its_policies_say(policy, allowed):
    assert checked("http://auth.b.svc/", b=policy)[0].status == (0 if allowed else 503)


def test_the_proxy_is_no_way_around_egress_policies():
    """As reported in kubernetes/ingress-nginx#4661."""
    for url in ("http://auth.b.svc/", "https://outside.example/"):
        assert checked(url, default=NO_EGRESS)[0].status == 503
    one_block = "{podSelector: {}, egress: [{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 443}]}]}"
    assert checked("https://outside.example/", default=one_block)[0].external_auth.backend.egress == (
        AddressBlock(cidr="192.0.2.0/24"),
    )
    assert checked("http://outside.example/", default=one_block)[0].status == 503


@pytest.mark.parametrize(
    "host", ["auth.b", "AUTH.b.svc", "auth.b.svc.cluster.local.", "pod-0.auth.b.svc.cluster.local"]
)
def test_every_name_of_a_service_is_checked_as_that_service(host):
    backend = checked(f"http://{host}/")[0].external_auth.backend
    assert (backend.service, backend.address, backend.hostname) == ("b/auth", "", "pod-0" * host.startswith("pod"))
    assert checked(f"http://{host}/", b="{podSelector: {}}")[0].status == 503


@pytest.mark.parametrize("host", ["auth.example", "auth.b.", "auth.b.svc.example.com"])
def test_other_names_are_left_to_dns(host):
    assert checked(f"http://{host}/")[0].external_auth.backend.address == f"{host}:80"
