"""`x-ports` and `expose`."""

import pytest

from steersman_cli.compose.conversion.convert import CONFIG_HASH, convert
from steersman_cli.compose.loading.project import Project, load
from steersman_common.network.holding import hold_seconds
from tests.unit.cli.compose.conftest import converted, one, template_of, unsafe_keys

ENTRY = "app.example.com:8000/https"


def published(services, publish=True, **more):
    full = {name: {"image": "x", "networks": {"default": None}, **service} for name, service in services.items()}
    return convert(Project("shop", {"name": "shop", "services": full, **more}, ()), local=False, publish=publish)


def hosts(made):
    return [document["spec"]["rules"][0]["host"] for document in made.documents if document["kind"] == "Ingress"]


@pytest.mark.parametrize("entry", [ENTRY, "app.example.com:8000", "App.Example.com:443:8000/https"])
def test_a_host_leads_to_the_ready_pods_of_its_service(entry):
    made = published({"web": {"x-ports": [entry]}})
    (rule,) = one("Ingress", made)["spec"]["rules"]
    backend = rule["http"]["paths"][0]["backend"]["service"]
    service = one("Service", made, backend["name"])["spec"]
    assert rule["host"] == "app.example.com"
    assert backend["port"]["number"] == service["ports"][0]["port"] == 8000
    assert "publishNotReadyAddresses" not in service
    assert not made.findings


def test_requests_for_a_host_wait_for_a_pod():
    ingress = one("Ingress", published({"web": {"x-ports": [ENTRY]}}))
    assert hold_seconds(ingress["metadata"]["annotations"]) == 30


@pytest.mark.parametrize(
    "entry",
    [
        "80/https",
        "8080:80/tcp@host",
        "app.example.com:80/http",
        "app.example.com:8443:80/https",
        "*.example.com:80/https",
        "localhost:80",
        "10.0.0.1:80",
        "app.example.com:0",
        "app.example.com:²",
        "app.example.com",
        80,
        {"host": "app.example.com"},
    ],
)
def test_an_unsupported_entry_is_refused_and_not_published(entry):
    made = published({"web": {"x-ports": [entry]}})
    assert unsafe_keys(made) == ["services.web.x-ports"]
    assert hosts(made) == []


@pytest.mark.parametrize(
    "services",
    [
        {"web": {"x-ports": [ENTRY]}, "login": {"x-caddy": "basic_auth"}},
        {"web": {"x-ports": [ENTRY], "networks": {"private": None}}},
        {"web": {"x-ports": [ENTRY], "networks": {}, "network_mode": "none"}},
        {"web": {"x-ports": ENTRY}},
    ],
)
@pytest.mark.parametrize("publish", [True, False])
def test_what_may_be_private_is_never_published_and_fails_only_a_confirmed_project(services, publish):
    made = published(services, publish, networks={"private": {"internal": True}})
    assert hosts(made) == []
    assert unsafe_keys(made) == ["services.web.x-ports"] * publish


def test_a_host_leads_to_one_service():
    made = published({"a": {"x-ports": [ENTRY, ENTRY]}, "b": {"x-ports": [ENTRY]}})
    assert hosts(made) == ["app.example.com"]
    assert unsafe_keys(made) == ["services.b.x-ports"]


def test_an_unconfirmed_project_gets_a_warning_with_the_flag():
    made = published({"web": {"x-ports": [ENTRY]}}, publish=False)
    (finding,) = made.findings
    assert hosts(made) == []
    assert "--publish" in finding.reason
    assert not finding.unsafe


def test_another_host_on_the_same_port_replaces_no_container():
    one, two = (
        template_of(published({"web": {"x-ports": hosts}}), "web") for hosts in ([ENTRY], [ENTRY, f"a.{ENTRY}"])
    )
    assert one["metadata"]["annotations"][CONFIG_HASH] == two["metadata"]["annotations"][CONFIG_HASH]


def test_the_proxies_may_reach_a_published_port_across_several_networks():
    made = published(
        {"web": {"x-ports": [ENTRY], "networks": {"front": None, "back": None}}, "db": {"networks": {"back": None}}}
    )
    (rule,) = one("NetworkPolicy", made, "web-x-ports")["spec"]["ingress"]
    assert rule["ports"] == [{"port": 8000, "protocol": "TCP"}]


def test_only_the_key_of_a_service_counts_and_its_variables_are_substituted(tmp_path):
    file = tmp_path / "compose.yaml"
    file.write_text(
        "x-ports: &ports [top.example.com:80]\n"
        "services:\n"
        "  web:\n"
        "    image: x\n"
        "    x-ports: ['${SHOP_HOST:-app.example.com}:8000/https']\n"
    )
    assert hosts(convert(load([file]), local=False, publish=True)) == ["app.example.com"]


def test_the_caddy_configuration_of_a_disabled_service_counts_and_has_its_line(tmp_path):
    file = tmp_path / "compose.yaml"
    file.write_text(
        f"services:\n  web: {{image: x, x-ports: [{ENTRY}]}}\n  login: {{image: x, profiles: [a], x-caddy: f}}\n"
    )
    made = convert(load([file]), local=False, publish=True)
    assert hosts(made) == []
    assert "compose.yaml:3" in made.findings[0].reason


def test_expose_gives_the_headless_service_its_ports():
    spec = one("Service", converted({"web": {"expose": ["8000", "53-54/udp", "8000/tcp"]}}), "web")["spec"]
    assert spec["clusterIP"] == "None"
    assert [(port["port"], port["protocol"]) for port in spec["ports"]] == [(8000, "TCP"), (53, "UDP"), (54, "UDP")]


def test_a_huge_range_in_expose_is_cut_with_a_warning():
    made = converted({"web": {"expose": ["1-65535"]}})
    assert len(one("Service", made, "web")["spec"]["ports"]) == 100
    assert [finding.path[-1] for finding in made.findings] == ["expose"]
