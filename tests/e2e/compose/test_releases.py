"""Good, bad and interrupted releases of Django with gunicorn and SQLite, behind a certificate from pebble, under load."""

from __future__ import annotations

import itertools
import re
import signal
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from steersman_lab import faults
from steersman_lab.topology import SWITCH_ADDRESS
from tests.e2e.compose.shop import Shop, load_django, page
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT, STEER, Lab, eventually
from tests.world.pebble import BLOCKED_HOST, pebble, write_server_files

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
ACME_PORT = 444  # in the lab's own network
NUMBERS = itertools.count(1)


@pytest.fixture(scope="module")
def acme() -> Iterator[Path]:
    """A directory that members can read, with the certificate of the CA's server and its issuer."""
    (ROOT / "build").mkdir(exist_ok=True)
    with TemporaryDirectory(dir=ROOT / "build") as name:
        folder = Path(name)
        folder.chmod(0o755)
        write_server_files(folder, SWITCH_ADDRESS)
        yield folder


@pytest.fixture(scope="module")
def lab(acme: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    flags = (
        "--control-flag=--acme-email=admin@example.com",
        f"--control-flag=--acme-directory=https://{SWITCH_ADDRESS}:{ACME_PORT}/dir",
        f"--control-flag=--acme-ca-file={acme / 'ca.crt'}",
    )
    with raised("cr", 1, 1, tmp_path_factory.mktemp("lab"), "--offline", *flags) as started:
        yield started


@pytest.fixture(scope="module")
def trust(lab: Lab, acme: Path) -> Iterator[ssl.SSLContext]:
    """Run the CA on the lab's own network, and yield what a browser would trust."""
    inside = ["nsenter", f"--net=/run/netns/{lab.topology.switch}", "--"]
    with pebble(
        acme,
        (acme / "server.pem",) * 2,
        listen=SWITCH_ADDRESS,
        port=ACME_PORT,
        validate_at=(lab.topology.workers[0].address, 80),
        lifetime_s=86400,
        command=lambda argv: [*inside, *argv],
    ) as ca:
        url = f"https://{SWITCH_ADDRESS}:{ca.management_port}/roots/0"
        curl = ("curl", "-sf", "--noproxy", "*", "--cacert", acme / "ca.crt", url)
        yield ssl.create_default_context(cadata=subprocess.check_output([*inside, *curl], text=True))


@pytest.fixture(scope="module")
def shop(lab: Lab, trust: ssl.SSLContext, tmp_path_factory: pytest.TempPathFactory) -> Shop:
    """The first release is one command."""
    directory = tmp_path_factory.mktemp("shop")
    load_django(lab, directory)
    shop = Shop(lab, directory, "shop", "django")
    shop.tls = trust
    assert "https://shop.example.com is now public" in shop.release(0)
    assert shop.request() == (200, page(0))
    return shop


def test_a_good_release_keeps_every_order_and_an_unchanged_one_restarts_nothing(shop: Shop) -> None:
    with shop.load():
        assert "is now public" not in shop.release(number := next(NUMBERS))
    assert shop.served() == page(number)
    before = shop.pod()["metadata"]["uid"]
    shop.run("up", "--wait")
    assert shop.pod()["metadata"]["uid"] == before


def test_a_release_whose_migration_fails_loses_no_request_and_never_starts(shop: Shop) -> None:
    before = shop.served()
    with shop.load() as load:
        assert "no such table: missing" in shop.release(next(NUMBERS), "migration")
    assert (load.failed, set(load.accepted.values())) == ([], {before})
    shop.restart_container()
    assert shop.served() == before
    with faults.powered_off(shop.lab.topology, shop.lab.topology.workers[0]):
        pass
    assert shop.served() == before
    shop.lab.steer("rollout", "restart", "deployment/web", "-n", shop.name)
    shop.lab.steer("rollout", "status", "deployment/web", "-n", shop.name)
    assert shop.served() == before


@pytest.mark.parametrize(("fault", "log"), [("crash", "No module named 'payments'"), ("unhealthy", "Booting worker")])
def test_a_broken_release_is_rolled_back_and_its_log_stays(shop: Shop, fault: str, log: str) -> None:
    before = shop.served()
    with shop.load() as load:
        output = shop.release(next(NUMBERS), fault)
    assert set(load.accepted.values()) == {before}
    assert log in output
    assert ("500 Internal Server Error" in output) == (fault == "unhealthy"), "the health check's output"
    assert not re.search(r"steer compose -p \S+ logs", output)
    assert output.count("service/migrate started") == 1
    assert "What service migrate has done is not undone" in output
    assert log in shop.lab.steer("logs", "deployment/web", "--deleted", "-n", shop.name)
    shop.restart_container()
    assert shop.served() == before


@pytest.mark.parametrize("sent", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL], ids=lambda number: number.name)
@pytest.mark.parametrize(("fault", "step"), [("migration", "migrate started"), ("crash", "web started")])
def test_an_interrupted_release_is_refused_when_it_is_repeated(
    shop: Shop, fault: str, step: str, sent: signal.Signals
) -> None:
    before = shop.served()
    shop.write(next(NUMBERS), fault)
    with shop.load() as load:
        command = ["env", "--default-signal", STEER, *shop.command, "up", "--build", "--wait"]
        with subprocess.Popen(command, env=shop.lab.environment, stderr=subprocess.PIPE, text=True) as up:
            assert any(step in line for line in up.stderr)
            up.send_signal(sent)
            last_words = up.stderr.read()
        assert up.returncode != 0
        if sent != signal.SIGKILL:
            assert "stays unchecked" in last_words
        if fault == "migration":
            shop.restart_container()
            assert shop.served() == before
        shop.run("up", "--build", "--wait", code=1)
    assert {*load.accepted.values(), shop.served()} == {before}


def test_a_rollback_brings_back_the_image_and_the_config_and_keeps_every_order(shop: Shop) -> None:
    before = shop.served()
    shop.release(next(NUMBERS))
    with shop.load():
        assert "service/migrate" not in shop.run("rollback")
    assert shop.served() == before


def test_a_host_that_the_ca_refuses_fails_up_and_affects_no_other_host(
    lab: Lab, trust: ssl.SSLContext, tmp_path: Path
) -> None:
    """https://github.com/Dokploy/dokploy/issues/1758, and issue 2399 there for the change of hosts."""
    shop = Shop(lab, tmp_path, "two")
    shop.tls = trust
    shop.file.write_text(shop.file.read_text().replace("x-ports: [", f'x-ports: ["{BLOCKED_HOST}:8000", '))
    shop.write(1)
    output = shop.run("up", "--wait", code=1)
    assert f"https://{BLOCKED_HOST} has no certificate" in output
    assert shop.served() == page(1)
    why = ("why", "-n", shop.name, f"ingress/x-ports.{BLOCKED_HOST}")
    eventually(lambda: "certificate" in lab.run(*why).stdout, "`why` blames the certificate")

    before, shop.host = shop.pod()["metadata"]["uid"], "www.example.com"
    shop.file.write_text(shop.file.read_text().replace(BLOCKED_HOST, shop.host))
    assert f"https://{BLOCKED_HOST} is no longer public" in shop.run("up", "--wait")
    assert (shop.served(), shop.pod()["metadata"]["uid"]) == (page(1), before)
    shop.run("down", "--volumes")
