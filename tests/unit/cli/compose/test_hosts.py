"""`x-ports` and `expose`."""

import base64

import pytest

from steersman_cli.compose.conversion._ingresses import restrictions_of, urls
from steersman_cli.compose.conversion.convert import CONFIG_HASH, convert
from steersman_cli.compose.loading.project import Project, load
from steersman_common.network.holding import hold_seconds
from tests.unit.cli.compose.conftest import converted, one, template_of, unsafe_keys

ENTRY = "app.example.com:8000/https"
LONG = {"host": "app.example.com", "port": 8000}
USER = "ann:$apr1$saltsalt$LrttParrLPdxvgutaSXWJ0"


def published(services, publish=True, **more):
    full = {name: {"image": "x", "networks": {"default": None}, **service} for name, service in services.items()}
    return convert(Project("shop", {"name": "shop", "services": full, **more}, ()), local=False, publish=publish)


def hosts(made):
    return [document["spec"]["rules"][0]["host"] for document in made.documents if document["kind"] == "Ingress"]


def balancers(made):
    return [each["spec"] for each in made.documents if each.get("spec", {}).get("type") == "LoadBalancer"]


def users(made):
    name = restrictions_of(one("Ingress", made)).login
    return base64.b64decode(one("Secret", made, name)["data"]["auth"]).decode()


@pytest.mark.parametrize(
    "entry",
    [ENTRY, LONG, LONG | {"port": "8000", "path": "/"}, "app.example.com:8000", "App.Example.com:443:8000/https"],
)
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
        "80/tcp@host",
        "8080:80/https@host",
        "8080:80/tcp@ingress",
        "192.0.2.1:8080:80/tcp@host",
        "127.0.0.1:8080:80/tcp@host",
        "8443:80/https",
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
        {"port": 80},
        *(LONG | {"port": port} for port in (0, True, "http", 8.0)),
        *(LONG | {"path": path} for path in ("api", "/api/*", "/a//b", "/a/../b", "", None)),
        LONG | {"path": "/.well-known/acme-challenges"},
        *(LONG | {"allow": allow} for allow in ([], None, "", ["office"], ["10.0.0.1/8"], [10], ["fe80::1%eth0"])),
        *(LONG | {"login": login} for login in ("", None, "missing", ["users"])),
        *(LONG | {key: "users"} for key in ("Login", "logins", "x-login", "auth")),
    ],
)
def test_an_unsupported_entry_is_refused_and_not_published(entry):
    made = published({"web": {"x-ports": [entry]}})
    assert unsafe_keys(made) == ["services.web.x-ports"]
    assert hosts(made) == balancers(made) == []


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


@pytest.mark.parametrize(
    ("entry", "protocol"),
    [
        ("8080:80@host", "TCP"),
        ("0.0.0.0:8080:80/udp@host", "UDP"),
        ("[::]:8080:80@host", "TCP"),
        ("8080:80/tcp", "TCP"),
    ],
)
def test_a_port_without_a_host_is_a_published_port(entry, protocol):
    made = published({"web": {"x-ports": [entry]}})
    as_ports = published({"web": {"ports": [{"published": "8080", "target": 80, "protocol": protocol.lower()}]}})
    assert made.documents == as_ports.documents
    assert not made.findings
    assert not balancers(published({"web": {"x-ports": [entry]}}, publish=False))


@pytest.mark.parametrize(
    ("entry", "instead"),
    [
        ("80/http", "80:80"),
        ("app.example.com:8443:80", "8443:80"),
        ("192.0.2.1:53:5353/udp@host", "192.0.2.1:53:5353/udp"),
    ],
)
def test_a_refused_port_names_the_entry_of_ports(entry, instead):
    (finding,) = published({"web": {"x-ports": [entry]}}).findings
    assert f'`ports: ["{instead}"]`' in finding.reason


def test_the_paths_of_several_services_share_one_ingress_and_its_restrictions():
    services = {
        "web": {"x-ports": [ENTRY]},
        "api": {"x-ports": [LONG | {"path": "/api/", "login": "users", "allow": ["192.0.2.7", "10.0.0.0/8"]}]},
    }
    made = published(services, secrets={"users": {"content": USER}})
    ingress = one("Ingress", made)
    assert urls(ingress) == [("web", "https://app.example.com"), ("api", "https://app.example.com/api")]
    assert restrictions_of(ingress).allow == ("10.0.0.0/8", "192.0.2.7/32")
    assert users(made) == f"{USER}\n"
    assert [(finding.path[1], finding.unsafe) for finding in made.findings] == [("web", False)] * 2


def test_two_paths_of_one_service_lead_to_their_own_ports():
    made = published({"web": {"x-ports": [LONG, LONG | {"path": "/socket", "port": 9000}]}})
    numbers = {
        port["name"]: port["containerPort"] for port in template_of(made, "web")["spec"]["containers"][0]["ports"]
    }
    assert [numbers[port["targetPort"]] for port in one("Service", made, "web-x-ports")["spec"]["ports"]] == [
        8000,
        9000,
    ]


@pytest.mark.parametrize(
    "entries",
    [
        [LONG | {"path": "/a", "alow": ["10.0.0.0/8"]}],
        [{"hots": "app.example.com", "port": 80, "allow": ["10.0.0.0/8"]}],
        [LONG | {"path": "/a", "allow": ["10.0.0.0/8"]}, LONG | {"path": "/b", "allow": ["192.0.2.7"]}],
        LONG | {"path": "/a", "allow": ["10.0.0.0/8"]},
    ],
)
def test_a_mistake_in_one_entry_keeps_the_whole_host_private(entries):
    made = published({"web": {"x-ports": [ENTRY]}, "admin": {"x-ports": entries}})
    assert hosts(made) == []
    assert set(unsafe_keys(made)) == {"services.web.x-ports", "services.admin.x-ports"}


@pytest.mark.parametrize("content", ["ann:hunter2", "ann:$2y$05", "hunter2", "", f"#{USER}", f"{USER}\nbob:"])
def test_a_login_needs_users_with_hashes_and_its_error_has_no_password(content):
    """Docker Compose takes the $ of a hash for a variable: https://github.com/traefik/traefik/pull/4831"""
    made = published({"web": {"x-ports": [LONG | {"login": "users"}]}}, secrets={"users": {"content": content}})
    (finding,) = made.findings
    assert (hosts(made), finding.unsafe) == ([], True)
    assert "htpasswd" in finding.reason
    assert "hunter2" not in finding.reason


@pytest.mark.parametrize("source", ["file: ./users", "environment: USERS"])
def test_the_login_of_a_disabled_service_counts_although_no_service_mounts_its_secret(tmp_path, source):
    (tmp_path / "users").write_bytes(f"\ufeff{USER}:Ann\r\n#bob{USER[3:]}\r\n".encode())
    (tmp_path / ".env").write_text(f"USERS='{USER}'")
    (tmp_path / "compose.yaml").write_text(
        "services:\n"
        f"  web: {{image: x, x-ports: [{ENTRY}]}}\n"
        "  admin: {image: x, profiles: [a], x-ports: [{host: app.example.com, port: 80, path: /a, login: users}]}\n"
        f"secrets: {{users: {{{source}}}}}\n"
    )
    assert users(convert(load([tmp_path / "compose.yaml"]), local=False, publish=True)) == f"{USER}\n"


def test_expose_gives_the_headless_service_its_ports():
    spec = one("Service", converted({"web": {"expose": ["8000", "53-54/udp", "8000/tcp"]}}), "web")["spec"]
    assert spec["clusterIP"] == "None"
    assert [(port["port"], port["protocol"]) for port in spec["ports"]] == [(8000, "TCP"), (53, "UDP"), (54, "UDP")]


def test_a_huge_range_in_expose_is_cut_with_a_warning():
    made = converted({"web": {"expose": ["1-65535"]}})
    assert len(one("Service", made, "web")["spec"]["ports"]) == 100
    assert [finding.path[-1] for finding in made.findings] == ["expose"]
