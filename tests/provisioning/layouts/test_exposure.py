"""What the internet gets from a server without a firewall that has monitoring and a Compose project.

Only the manual's ports, and those that the project publishes, may answer. None may ask for a password over plain HTTP.
Prometheus and Grafana are stand-ins. Every one of them, and every service that is not meant to be public, has a login.
"""

from __future__ import annotations

import pytest

from steersman_monitoring.images import GRAFANA_IMAGE, PROMETHEUS_IMAGE
from tests.e2e.compose.comparison import write_archive
from tests.e2e.monitored.programs import stand_in
from tests.e2e.raised import eventually
from tests.provisioning.commands import give
from tests.provisioning.layouts import exposure
from tests.provisioning.layouts.exposure import LOGIN_PAGE, SSH_PORT, await_page, with_login
from tests.provisioning.layouts.layout import Layout

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
HOSTS = (1, 0)
PUBLIC = "203.0.113.10"
ROLES = ("control hosts", "nodes")
SHOP_PORT = 8080
ADMIN_HOST, GRAFANA_HOST = "admin.example.org", "grafana.example.org"
PROJECT = f"""\
services:
  shop: {{image: registry.example/page:v1, ports: ["{SHOP_PORT}:3000"]}}
  admin: {{image: registry.example/login:v1, x-ports: ["{ADMIN_HOST}:3000/https"]}}
  database: {{image: registry.example/login:v1, expose: ["3000"]}}
  console: {{image: registry.example/login:v1, ports: ["127.0.0.1:8081:3000"]}}
"""
OWN_CERTIFICATE = f"""
openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.crt -subj /CN=test -addext subjectAltName=DNS:{GRAFANA_HOST}
steer create secret tls steersman-grafana-tls -n steersman-monitoring --cert tls.crt --key tls.key
"""


def await_login(layout: Layout, host: str) -> None:
    await_page(layout, f"--resolve {host}:443:{PUBLIC} https://{host}/", LOGIN_PAGE)


@pytest.fixture(scope="module")
def installed(layout: Layout, tmp_path_factory: pytest.TempPathFactory) -> None:
    host, archive = layout.control, tmp_path_factory.mktemp("images") / "images.tar"
    stand_ins = {
        GRAFANA_IMAGE: with_login(3000),
        PROMETHEUS_IMAGE: with_login(9090),
        "registry.example/login:v1": with_login(3000),
        "registry.example/page:v1": stand_in(3000, "/index.html", answer="shop"),
    }
    write_archive(archive, stand_ins)
    layout.internet.connect_public(host, PUBLIC)
    layout.steer("cluster init")
    layout.steer(f"image load {give(layout.site, host, 'images.tar', archive.read_bytes())}")
    layout.steer("monitoring install")
    layout.steer(f"compose -p shop -f {give(layout.site, host, 'compose.yaml', PROJECT.encode())} up --wait")
    await_page(layout, f"http://{PUBLIC}:{SHOP_PORT}/", "shop")
    await_login(layout, ADMIN_HOST)


def faults(layout: Layout) -> list[str]:
    tcp = exposure.open_tcp_ports(layout, PUBLIC)
    assert tcp >= {SSH_PORT, 80, 443, 6443, SHOP_PORT}
    unlisted_tcp = tcp - exposure.listed_ports("TCP", ROLES) - {SSH_PORT, SHOP_PORT}
    unlisted_udp = exposure.udp_listeners(layout, PUBLIC) - exposure.listed_ports("UDP", ROLES)
    logins = exposure.clear_text_logins(layout, PUBLIC, tcp, (ADMIN_HOST, GRAFANA_HOST))
    return [
        *(f"TCP {port} is not in the manual" for port in sorted(unlisted_tcp)),
        *(f"UDP {port} is not in the manual" for port in sorted(unlisted_udp)),
        *(f"{login} takes a password in clear text" for login in logins),
    ]


@pytest.mark.usefixtures("installed")
def test_only_the_manuals_ports_answer_and_none_takes_a_password_in_clear_text(layout: Layout) -> None:
    assert faults(layout) == []


@pytest.mark.usefixtures("installed")
def test_a_grafana_with_a_public_service_is_found_and_https_replaces_it(layout: Layout) -> None:
    layout.steer("monitoring install --service-type LoadBalancer")
    await_page(layout, f"http://{PUBLIC}:3000/", LOGIN_PAGE)
    assert f"{PUBLIC}:3000 takes a password in clear text" in faults(layout)

    without_ca = layout.attempt(layout.control, f"steer monitoring install --host {GRAFANA_HOST}")
    assert without_ca.returncode == 1
    assert "--acme-email" in without_ca.stdout
    assert "Grafana: https://" not in without_ca.stdout
    await_login(layout, GRAFANA_HOST)
    eventually(lambda: not layout.open_ports(PUBLIC, 3000), "the load balancer is gone")
    assert faults(layout) == []

    layout.on(layout.control, OWN_CERTIFICATE)
    assert f"Grafana: https://{GRAFANA_HOST} " in layout.steer("monitoring install")
    assert "in clear text" in layout.attempt(layout.control, "steer monitoring install --service-type NodePort").stdout
    layout.steer("monitoring install --host none --service-type ClusterIP")
    await_page(layout, f"-w %{{http_code}} --resolve {GRAFANA_HOST}:443:{PUBLIC} https://{GRAFANA_HOST}/", "404")
