"""The real Traefik comes and goes. An application that it has protected is never served without its login.

The lab has a pool, so Traefik and the built-in proxies can both serve port 80. To show that an application is closed, a
test waits until the proxies serve an Ingress that is newer than its last change, and then asks for the application.
`tests/unit/common/components/test_traefik_orders.py` generates many more orders.
"""

from __future__ import annotations

import io
import itertools
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman_common.clusterimages.archives import ArchiveWriter
from steersman_common.components import switches
from steersman_common.images.reference import parse
from steersman_common.notfound import ignoring
from steersman_lab import images
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually
from tests.support import addons

pytestmark = [pytest.mark.release, pytest.mark.needs("traefik")]

POOL = "--control-flag=--load-balancer-addresses=172.29.0.200-172.29.0.210"
MANIFESTS = list(yaml.safe_load_all(Path(__file__).with_name("traefik.yaml").read_text()))
SERVER = "echo private >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"
NUMBERS = itertools.count()


def write_image(path: Path) -> None:
    program = images.File("/traefik", Path(shutil.which("traefik") or "traefik").read_bytes(), 0o755)
    loader = images.shared_libraries(Path("/bin/sh"))  # the program needs no library, but is position-independent
    image = images.build([[program, *loader]], entrypoint=["/traefik"])
    with path.open("wb") as out:
        writer = ArchiveWriter(out)
        for blob in (*image.layers, image.config, image.manifest):
            writer.add(blob.digest, len(blob.data), io.BytesIO(blob.data))
        manifest = image.manifest
        writer.name(
            parse("traefik:v3"), manifest.media_type, image.digest, len(manifest.data), json.loads(manifest.data)
        )
        writer.finish()


class Site:
    """A lab with one application, and what its owner and its visitors do."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    def install(self, *, has_class: bool) -> None:
        self.lab.apply(*MANIFESTS, *([addons.traefik_class()] if has_class else []))

    def uninstall(self) -> None:
        for document in (addons.traefik_class(), *reversed(MANIFESTS)):
            with ignoring("NotFound"):
                self.lab.client.delete(document["kind"], document["metadata"]["name"], "default")
        eventually(lambda: not self.lab.pods("default", "app.kubernetes.io/name=traefik"), "Traefik's pod is gone")

    def status(self, address: str, name: str, *options: str) -> str:
        curl = f"curl --noproxy '*' -s -m 2 -o /dev/null -w '%{{http_code}}' {' '.join(options)}"
        return self.lab.on("control-1", f"{curl} -H 'Host: {name}.test' http://{address}/", check=False)

    def wait_until_protected(self, name: str) -> None:
        service = self.lab.wait(
            Service, "traefik", lambda service: bool(service.status.load_balancer.ingress), "default"
        )
        address = service.status.load_balancer.ingress[0].ip
        eventually(lambda: self.status(address, name) == "401", f"Traefik asks for a login to {name}")
        eventually(lambda: self.status(address, name, "-u owner:secret") == "200", f"the login opens {name}")

    def is_open(self, name: str) -> bool:
        """Whether the built-in proxies serve an Ingress, once they have seen all earlier changes."""
        node = self.lab.topology.host("node-1").address
        marker = f"marker-{next(NUMBERS)}"
        self.lab.apply(addons.ingress(marker, "steersman"))
        eventually(lambda: self.status(node, marker) == "200", "the proxies serve a new Ingress")
        return self.status(node, name) == "200"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    directory = tmp_path_factory.mktemp("traefik")
    write_image(directory / "traefik.tar")
    with raised("f", 1, 1, directory, POOL, "--offline") as lab:
        lab.steer("image", "load", str(directory / "traefik.tar"))
        lab.steer("run", "app", "--image", "busybox", "--", "sh", "-c", SERVER)
        lab.steer("expose", "pod", "app", "--port", "8080")
        yield lab


@pytest.fixture
def site(lab: Lab) -> Iterator[Site]:
    """Each test starts with a cluster that has never seen Traefik."""
    site = Site(lab)
    yield site
    site.uninstall()
    for ingress in lab.client.list(Ingress, "default"):
        lab.client.delete(Ingress, ingress.name, "default")
    settings = dict.fromkeys((*switches.CHOICES.values(), *switches.DETECTIONS.values()))
    lab.client.patch("namespaces", "kube-system", {"metadata": {"annotations": settings}})


@pytest.mark.parametrize("has_class", [True, False], ids=["with its IngressClass", "without an IngressClass"])
def test_applications_stay_closed_through_a_removal_a_restart_and_a_reinstallation(site: Site, has_class: bool) -> None:
    site.install(has_class=has_class)
    ingresses = {"classless": addons.ingress("classless"), "named": addons.ingress("named", annotated="traefik")}
    site.lab.apply(*ingresses.values())
    for name in ingresses:
        site.wait_until_protected(name)
        assert not site.is_open(name)
    site.uninstall()
    site.lab.kill_process("control-1", "control")
    site.lab.settle()
    site.lab.client.delete(Ingress, "classless", "default")
    site.lab.apply(ingresses["classless"])
    assert not any(map(site.is_open, ingresses))
    site.install(has_class=not has_class)
    for name in ingresses:
        site.wait_until_protected(name)
        assert not site.is_open(name)


@pytest.mark.parametrize("has_class", [True, False], ids=["with its IngressClass", "without an IngressClass"])
def test_application_that_was_open_before_traefik_closes_for_good(site: Site, has_class: bool) -> None:
    site.lab.apply(addons.ingress("early", annotated="traefik"), addons.ingress("nginx", "nginx"))
    assert site.is_open("early")
    site.install(has_class=has_class)
    site.wait_until_protected("early")
    eventually(lambda: not site.is_open("early"), "the proxies give the Ingress up")
    site.uninstall()
    assert not site.is_open("early")
    assert site.is_open("nginx")


def test_ingress_with_the_default_class_is_closed_until_it_is_handed_over(site: Site) -> None:
    site.lab.apply(addons.ingress("early"))
    assert site.is_open("early")
    site.install(has_class=True)
    eventually(lambda: not site.is_open("early"), "the proxies close the Ingress")
    assert "ingress/early" in site.lab.run("doctor", "--only", "cluster").stdout
    site.lab.steer("cluster", "components", "--disable", "traefik", "--hand-over", "--yes")
    site.wait_until_protected("early")
    site.uninstall()
    assert not site.is_open("early")


def test_disabled_proxies_keep_applications_closed_before_traefik_comes(site: Site) -> None:
    site.lab.steer("cluster", "components", "--disable", "traefik")
    site.lab.apply(addons.ingress("classless"), addons.ingress("named", "traefik"))
    assert not site.is_open("classless")
    assert not site.is_open("named")
    site.install(has_class=True)
    site.wait_until_protected("classless")
    site.wait_until_protected("named")
