"""`steer doctor --registry` in the test world."""

import json
import sys
from pathlib import Path

import pytest

from tests.world import World, names

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with World.create(tmp_path_factory.mktemp("world")) as running:
        yield running


def doctor(world, *flags, **environment):
    world.forget_requests()
    steer = Path(sys.executable).with_name("steer")
    done = world.run(
        steer, "doctor", "-o", "json", *flags, env={"STEERSMAN_CONFIG": "/run/none", **environment}, check=False
    )
    return [finding for finding in json.loads(done.stdout)["findings"] if finding["scope"] == "registry"]


def test_nothing_is_sent_without_the_flag_and_no_pull_is_counted_with_it(world):
    assert doctor(world) == []
    assert world.requests() == []
    assert [finding["status"] for finding in doctor(world, "--registry")] == ["ok"]
    assert {request.method for request in world.requests("registry")} == {"HEAD"}


def test_the_printed_fixes_give_access(world):
    images = ("--image", f"{names.PROXIED_REGISTRY}/acme/web", "--image", "acme/private")
    behind_proxy, private = doctor(world, *images)
    assert "export HTTPS_PROXY" in behind_proxy["fix"]
    assert private["fix"].endswith("docker login docker.io")
    world.docker_login()
    assert [finding["status"] for finding in doctor(world, *images, HTTPS_PROXY=names.PROXY_URL)] == ["ok", "ok"]


def test_an_unknown_ca(world):
    (finding,) = doctor(world, "--registry", SSL_CERT_FILE="/dev/null", SSL_CERT_DIR="/run/none")
    assert finding["fix"].endswith("/etc/containerd/certs.d/docker.io/ca.crt")
