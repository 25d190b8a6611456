"""`x-ports` and releases on a cluster without an ACME CA."""

from __future__ import annotations

import signal
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.clock import SystemClock
from steersman_control.ca.certificates import CertificateAuthority
from steersman_node.envoy.passwords import apache_md5
from tests.e2e.compose.shop import Shop, page
from tests.e2e.labs import raised
from tests.e2e.raised import STEER, Lab, eventually

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
SEVERAL_NETWORKS = """\
services:
  web: {networks: [front, back]}
  migrate: {networks: [back]}
networks: {front: {}, back: {internal: true}}
"""
RESTRICTED = """\
services:
  api:
    image: busybox
    init: true
    command: [sh, -c, "mkdir -p /www/api; echo api >/www/api/index.html; exec httpd -f -p 9000 -h /www"]
    x-ports:
      - {{host: staging.example.com, port: 9000, path: /api, login: users, allow: [{allow}]}}
secrets:
  users: {{file: users}}
"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("ch", 1, 2, tmp_path_factory.mktemp("lab"), "--offline") as started:
        yield started


@pytest.fixture(scope="module")
def shop(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Shop:
    shop = Shop(lab, tmp_path_factory.mktemp("shop"), "shop")
    (shop.directory / "networks.yaml").write_text(SEVERAL_NETWORKS)
    shop.command += ("-f", str(shop.directory / "networks.yaml"))
    assert "the cluster has no ACME CA" in shop.release(1)
    return shop


def test_every_node_serves_a_service_with_several_networks_and_redirects_http(shop: Shop) -> None:
    """https://github.com/Dokploy/dokploy/issues/1190"""
    for node in range(2):
        assert shop.served(node) == page(1)
        assert shop.request(node=node, port=80)[0] == 308
    assert "web: https://shop.example.com" in shop.run("ps")


def test_up_does_not_wait_for_a_certificate_after_the_events_have_expired(shop: Shop) -> None:
    shop.lab.steer("delete", "events", "--all", "-n", shop.name)
    shop.run("up", "--wait", "--wait-timeout", "40s")


def test_the_default_certificate_is_served(shop: Shop, tmp_path: Path) -> None:
    authority, _ = CertificateAuthority.create(SystemClock(), "company")
    pair = authority.issue_member("wildcard", [shop.host])
    secret = {"type": "kubernetes.io/tls", "stringData": {"tls.crt": pair.certificate.decode()}}
    secret["stringData"]["tls.key"] = pair.key.decode()
    settings = {"data": {"default-ssl-certificate": "kube-system/wildcard"}}
    shop.lab.apply(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "wildcard"}, **secret},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "ingress-settings"}, **settings},
        namespace="kube-system",
    )
    browser = Shop(shop.lab, tmp_path, shop.name)
    browser.tls = ssl.create_default_context(cadata=authority.certificate_pem.decode())
    assert browser.served() == page(1)


def test_a_host_of_another_namespace_is_refused(shop: Shop, tmp_path: Path) -> None:
    other = Shop(shop.lab, tmp_path, "other")
    other.file.write_text(other.file.read_text().replace("${COMPOSE_PROJECT_NAME}.example.com", shop.host))
    other.write(2)
    assert f"https://{shop.host} is refused" in other.run("up", "--detach", code=1)
    assert shop.served() == page(1)
    other.run("down", "--volumes")


def test_a_user_with_the_role_edit_publishes_rolls_back_and_withdraws(lab: Lab, tmp_path: Path) -> None:
    kubeconfig = tmp_path / "kubeconfig"
    lab.steer("create", "namespace", "team")
    lab.steer("user", "add", "team", "-n", "team", "--role", "edit", "--file", str(kubeconfig))
    user = Lab(lab.topology, kubeconfig)
    user.client = lab.client  # for the test's own observations
    shop = Shop(user, tmp_path, "team")
    shop.release(1)
    assert "cannot point" not in shop.release(2, "crash")
    user.steer("rollout", "restart", "deployment/web")
    user.steer("rollout", "status", "deployment/web")
    assert shop.served() == page(1)
    shop.file.write_text(shop.file.read_text().replace("x-ports", "x-unused"))
    shop.release(3)
    eventually(lambda: shop.request()[0] in (0, 404), "the host is withdrawn")
    shop.run("down", "--volumes")


def test_a_login_and_an_allow_list_cover_all_paths_and_outlast_a_rollback(lab: Lab, tmp_path: Path) -> None:
    shop = Shop(lab, tmp_path, "staging")
    shop.release(1)
    assert shop.served() == page(1)
    override = shop.directory / "restricted.yaml"
    shop.command += ("-f", str(override))
    (shop.directory / "users").write_text(f"ann:{apache_md5(b'secret', b'salt')}\n")

    def statuses(login: str | None = None) -> set[int]:
        return {shop.request(path, node=node, login=login)[0] for path in ("/", "/api/") for node in range(2)}

    override.write_text(RESTRICTED.format(allow="172.29.0.0/24"))
    shop.release(2, "crash")
    eventually(lambda: shop.request(login="ann:secret") == (200, page(1)), "the earlier release has the login")
    assert statuses() == statuses("ann:wrong") == {401}

    assert "api: https://staging.example.com/api" in shop.release(3)
    eventually(lambda: shop.request("/api/", login="ann:secret") == (200, "api"), "the path leads to its service")
    assert shop.request("/apiary", login="ann:secret")[0] == 404
    assert shop.request(login="ann:secret") == (200, page(3))
    assert statuses() == {401}

    override.write_text(RESTRICTED.format(allow="192.0.2.0/24"))
    shop.run("up", "--wait")
    eventually(lambda: statuses("ann:secret") == {403}, "the client is not on the list")
    assert "keeps its restrictions" in shop.run("rollback", "1")
    assert statuses("ann:secret") == {403}
    shop.run("down", "--volumes")


def test_an_undo_finds_an_image_beyond_the_three_that_a_tag_keeps(lab: Lab, tmp_path: Path) -> None:
    """https://github.com/basecamp/kamal/pull/270"""
    shop = Shop(lab, tmp_path, "old")
    shop.release(1)
    digest = shop.pod()["spec"]["containers"][0]["image"].partition("@")[2]
    shop.release(2)
    for number in range(3, 7):
        shop.write(number)
        shop.run("build")
    lab.steer("rollout", "undo", "deployment/web", "-n", shop.name)
    eventually(lambda: shop.served() == page(1), "the first release runs")
    lab.steer("-n", shop.name, "image", "rollback", shop.name, "--to", digest)  # the registry has it too
    shop.run("down", "--volumes")


def test_an_attached_up_leaves_a_tag_that_was_built_meanwhile(lab: Lab, tmp_path: Path) -> None:
    shop = Shop(lab, tmp_path, "attached")
    shop.release(1)
    command = [STEER, *shop.command, "up"]
    with subprocess.Popen(
        ["env", "--default-signal", *command], env=lab.environment, stdout=subprocess.PIPE, text=True
    ) as up:
        assert any(shop.host in line for line in up.stdout)
        shop.write(2)
        shop.run("build")
        up.send_signal(signal.SIGINT)
        up.communicate()
    shop.run("up", "--wait")
    eventually(lambda: shop.served() == page(2), "the built image runs")
    shop.run("down", "--volumes")


def test_an_empty_cluster_gets_the_accepted_release_from_a_backup(shop: Shop, tmp_path: Path) -> None:
    """The tag has moved, as after a killed `up`, so only the digest names that release."""
    shop.release(2, "migration")
    shop.run("build")
    (tmp_path / "password").write_text("secret")
    repository = ("--repo", str(tmp_path / "backups"), "--password-file", str(tmp_path / "password"))
    shop.lab.steer("backup", "create", *repository)
    with raised("ce", 1, 1, tmp_path, "--offline", "--no-images") as empty:
        restored = empty.steer("backup", "restore", "-n", shop.name, "--to", empty.nodes[0], *repository)
        assert "shop:latest restored" in restored, restored
        assert Shop(empty, tmp_path, shop.name).served() == page(1)
