"""Compose services find and trust each other by name on installed hosts, whose pods lack a lab's loopback routing.

Both services are real nginx, which looks up the names in its configuration once. The tests follow each other.
"""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from steersman_common.pods.compose import COMPOSE_SERVICE
from steersman_lab import images
from tests.e2e.compose.comparison import write_archive
from tests.e2e.raised import eventually
from tests.provisioning.commands import STEER, give, join, steer
from tests.provisioning.plays import ROOT, Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
HOSTS = (1, 1)
NGINX = ROOT / ".tools/nginx/usr/sbin/nginx"
VISITOR = "192.0.2.7"
PROJECT = """\
name: shop
x-nginx: &nginx
  image: nginx
  restart: always
  stop_grace_period: 1s
  command: [nginx, -e, stderr, -c, /nginx.conf, -g, "daemon off; master_process off; user root;"]
services:
  web:
    <<: *nginx
    configs: [{source: web, target: /nginx.conf}]
    deploy: {placement: {constraints: ["node.hostname == ${NODE}"]}}
  proxy:
    <<: *nginx
    configs: [{source: proxy, target: /nginx.conf}]
    depends_on: [web]
    deploy: {placement: {constraints: ["node.hostname == ${FIRST_NODE}"]}}
  stranger: {image: nginx, command: [sleep, infinity], stop_grace_period: 1s, networks: [other]}
networks: {other: {}}
configs:
  web:
    content: |
      events {}
      http {
        access_log off;
        set_real_ip_from proxy;
        server { listen web:8000; return 200 "${RELEASE} $$remote_addr"; }
      }
  proxy:
    content: |
      events {}
      http {
        access_log off;
        proxy_set_header X-Real-IP ${VISITOR};
        server {
          listen 80;
          location /once { proxy_pass http://web:8000; }
          location /each-time { resolver 127.0.0.11 valid=1s; set $$name web; proxy_pass http://$$name:8000; }
          location /tasks { resolver 127.0.0.11 valid=1s; set $$name tasks.web; proxy_pass http://$$name:8000; }
        }
      }
"""


def nginx_image() -> images.BuiltImage:
    files = [images.File("/bin/nginx", NGINX.read_bytes(), 0o755), *images.shared_libraries(NGINX)]
    files += [images.File(path, directory=True) for path in ("/var/lib/nginx", "/run")]
    return images.build([images.busybox_files(), files], env=["PATH=/bin"])


def compose(site: Site, command: str) -> str:
    return site.on(site.topology.controls[0], f"cd /opt && steer compose {command}")


def release(site: Site, name: str, node: str) -> None:
    variables = {"RELEASE": name, "NODE": node, "FIRST_NODE": site.topology.controls[0].name, "VISITOR": VISITOR}
    give(site, site.topology.controls[0], ".env", "".join(f"{k}={v}\n" for k, v in variables.items()).encode())
    compose(site, "up --wait")


def fetch(site: Site, service: str, url: str) -> str:
    return compose(site, f"exec -T {service} sh -c {shlex.quote(f'timeout 5 wget -qO- {url} || echo failed')}").strip()


def await_page(site: Site, path: str, name: str) -> None:
    """The visitor's address is on the page only if `web` trusts the proxy."""

    def is_served() -> bool:
        assert fetch(site, "proxy", f"http://127.0.0.1/{path}") == f"{name} {VISITOR}"
        return True

    eventually(is_served, f"{path} leads to release {name}", every=1)


def process_of(site: Site, service: str) -> list[tuple[str, int]]:
    """Return the ID and the restart count of a service's containers."""
    pods = json.loads(steer(site, f"get pods -n shop -l {COMPOSE_SERVICE}={service} -o json"))["items"]
    statuses = [status for pod in pods for status in pod["status"]["containerStatuses"]]
    assert statuses
    return [(status["containerID"], status["restartCount"]) for status in statuses]


@pytest.fixture(scope="module", autouse=True)
def project(site: Site, tmp_path_factory: pytest.TempPathFactory) -> None:
    first = site.topology.controls[0]
    site.unpack("package")
    token = json.loads(site.on(first, f"{STEER} cluster init -o json"))["join"]["token"]
    site.on(site.topology.workers[0], join(site, token))
    archive: Path = tmp_path_factory.mktemp("images") / "nginx.tar"
    write_archive(archive, {"nginx": nginx_image()})
    steer(site, f"image load {give(site, first, 'nginx.tar', archive.read_bytes())}")
    give(site, first, "compose.yaml", PROJECT.encode())
    release(site, "one", first.name)


@pytest.mark.parametrize("path", ["once", "each-time", "tasks"])
def test_a_server_binds_to_its_name_and_trusts_its_proxy(site: Site, path: str) -> None:
    await_page(site, path, "one")


def test_a_service_on_another_network_cannot_connect(site: Site) -> None:
    assert fetch(site, "proxy", "http://web:8000/").startswith("one ")
    assert fetch(site, "stranger", "http://web:8000/") == "failed"


def test_the_running_proxy_reaches_a_release_on_another_node(site: Site) -> None:
    proxy = process_of(site, "proxy")
    release(site, "two", site.topology.workers[0].name)
    await_page(site, "once", "two")
    assert process_of(site, "proxy") == proxy


def test_the_running_proxy_reaches_a_service_that_was_stopped_and_started(site: Site) -> None:
    compose(site, "stop web")
    assert fetch(site, "proxy", "http://127.0.0.1/once") == "failed"
    compose(site, "start web")
    await_page(site, "once", "two")


def test_the_running_server_trusts_the_proxys_replacement(site: Site) -> None:
    web = process_of(site, "web")
    compose(site, "restart proxy")
    await_page(site, "once", "two")
    assert process_of(site, "web") == web
