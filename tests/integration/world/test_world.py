"""The test world is sealed, and real clients (curl, the C library's resolver, buildah) find in it what tests rely on."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.world import World, names


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with World.create(tmp_path_factory.mktemp("world")) as world:
        yield world


@pytest.fixture
def world(running: World) -> World:
    running.forget_requests()
    running.limit_pulls(100)
    return running


def pull(world: World, storage: Path, image: str, *flags: str, env: dict[str, str] | None = None) -> str:
    """buildah's error, or nothing if it pulled the image."""
    store = ("--root", storage / "root", "--runroot", storage / "run", "--storage-driver", "vfs")
    result = world.run("buildah", *store, "pull", "--quiet", "--retry", "0", *flags, image, env=env, check=False)
    return result.stderr if result.returncode else ""


def test_the_only_link_joins_the_two_namespaces(world: World) -> None:
    internet = ("nsenter", f"--net=/proc/{world.pid('internet')}/ns/net")
    for prefix, expected in (((), ["lo", "eth0"]), (internet, ["lo", "lan"])):
        assert [link["ifname"] for link in json.loads(world.run(*prefix, "ip", "-json", "link").stdout)] == expected
    assert world.run(*internet, "ip", "route", "show", "default").stdout == ""


def test_the_workstation_reaches_every_web_server(world: World) -> None:
    for url in (f"https://{names.WEB}", f"https://{names.VPN_HOST}", names.LAN_HOST, names.LINK_LOCAL_ADDRESS):
        assert world.run("curl", "-fsS", url).stdout.endswith(f" sees {names.WORKSTATION_ADDRESS}\n")
    assert world.run("curl", "-fsS", f"127.0.0.1:{names.LOOPBACK_PORT}").stdout == "127.0.0.1 sees 127.0.0.1\n"
    assert len(world.run("curl", "-fsS", f"{names.WEB}/bytes/1500000").stdout) == 1_500_000
    assert names.WORKSTATION_ADDRESS not in world.run("curl", "-fsS", "-x", names.PROXY_URL, names.WEB).stdout


def test_names_resolve_as_behind_systemd_resolved(world: World) -> None:
    assert world.run("getent", "hosts", "unknown.example.com", check=False).returncode == 2
    assert len(world.run("getent", "hosts", names.LARGE_ANSWER).stdout.splitlines()) > 30
    assert "tcp" in {request.path for request in world.requests("dns")}
    assert "NXDOMAIN" in world.run("busybox", "nslookup", names.VPN_HOST, names.ROUTER_ADDRESS, check=False).stdout


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("image", "blob_host"),
    [
        ("docker.io/library/nginx", names.DOCKER_HUB_CDN),
        ("ghcr.io/acme/web", names.GHCR_CDN),
        ("quay.io/acme/web", names.QUAY_CDN),
        ("registry.k8s.io/acme/web", names.KUBERNETES_BACKEND),
    ],
)
def test_public_images_are_pulled_through_redirects(world: World, tmp_path: Path, image: str, blob_host: str) -> None:
    assert pull(world, tmp_path, image) == ""
    assert {request.host for request in world.requests() if "/blobs/" in request.path and request.status == 200} == {
        blob_host
    }


@pytest.mark.release
def test_an_unknown_repository_looks_like_a_private_one(world: World, tmp_path: Path) -> None:
    assert "denied" in pull(world, tmp_path, "docker.io/acme/unknown")
    assert "denied" in pull(world, tmp_path, "docker.io/acme/private")
    world.docker_login()
    assert pull(world, tmp_path, "docker.io/acme/private") == ""


def test_the_rate_limit_counts_manifest_downloads(world: World, tmp_path: Path) -> None:
    world.limit_pulls(2)  # an index and a manifest
    assert pull(world, tmp_path, "docker.io/library/busybox") == ""
    token = world.requests("registry")[-1].headers["authorization"]
    url = f"https://{names.DOCKER_HUB}/v2/library/busybox/manifests/latest"
    assert world.run("curl", "-sSI", "-H", f"Authorization: {token}", url).stdout.startswith("HTTP/1.1 200")
    assert world.run("curl", "-sSi", "-H", f"Authorization: {token}", url).stdout.startswith("HTTP/1.1 429")


def test_one_registry_is_reachable_only_through_the_proxy(world: World, tmp_path: Path) -> None:
    image = f"{names.PROXIED_REGISTRY}/acme/web"
    assert "no such host" in pull(world, tmp_path, image)
    assert pull(world, tmp_path, image, env={"HTTPS_PROXY": names.PROXY_URL}) == ""


def test_a_reboot_drops_the_network_namespaces_of_that_world_only(world: World, tmp_path: Path) -> None:
    with World.create(tmp_path) as other:
        for each in (world, other):
            each.run("ip", "netns", "add", "before-reboot")
        other.reboot()
        assert other.run("ip", "netns", "list").stdout == ""
        assert "before-reboot" in world.run("ip", "netns", "list").stdout
        assert not Path("/run/netns/before-reboot").exists()
        other.run("curl", "-fsS", f"https://{names.WEB}")
    assert not other.pid()
