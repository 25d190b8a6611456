"""A project of `samples/releases`, which a test releases again and again, and visits through the proxies.

Each release has its number in its image and in its config, and its page shows both.
"""

from __future__ import annotations

import base64
import http.client
import itertools
import shutil
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from steersman_lab.balancer import enter_network
from steersman_lab.images import build
from steersman_lab.registry_images import in_thread
from tests.e2e.compose.comparison import write_archive
from tests.e2e.pythonimage import python_files
from tests.e2e.raised import ROOT, Lab, eventually

SAMPLE = Path(__file__).parent / "samples" / "releases"
WEB = "compose.steersman.io/service=web"
REQUEST_S = 20
PAUSE_S = 0.2  # between two requests of the load
MIGRATION = """\
from django.db import migrations

class Migration(migrations.Migration):
    operations = [migrations.RunSQL(["CREATE TABLE IF NOT EXISTS orders (name)", "ALTER TABLE {table} ADD since_{number}"])]
"""


def page(number: int) -> str:
    return f"image {number}, config {number}"


@dataclass(slots=True)
class Load:
    """The page of each accepted order, by the order's name, and the failures."""

    accepted: dict[str, str] = field(default_factory=dict)
    failed: list[str] = field(default_factory=list)


class Shop:
    """`kind` is django or busybox. Set `tls` to verify the certificate."""

    def __init__(self, lab: Lab, directory: Path, name: str, kind: str = "busybox") -> None:
        self.lab = lab
        self.name = name
        self.host = f"{name}.example.com"
        self.directory = shutil.copytree(SAMPLE / kind, directory / name)
        self.file = Path(shutil.copy(SAMPLE / "compose.yaml", self.directory))
        self.command = ("compose", "-f", str(self.file), "-p", name)
        self.tls = ssl._create_unverified_context()
        self._orders = itertools.count()

    def write(self, number: int, fault: str = "") -> None:
        """Change the source. `fault` is migration, crash or unhealthy."""
        files = {"release": number, "banner": number, "fault": fault}
        files[".env"] = f"START_PERIOD={'15s' if fault == 'unhealthy' else '5m'}"
        for name, content in files.items():
            (self.directory / name).write_text(str(content))
        if (migrations := self.directory / "shop" / "migrations").exists():
            for squashed in migrations.glob("release_*"):
                squashed.unlink()
            table = "missing" if fault == "migration" else "orders"
            (migrations / f"release_{number}.py").write_text(MIGRATION.format(table=table, number=number))

    def run(self, *arguments: str, code: int = 0) -> str:
        """Run `steer compose`, and return all that it prints."""
        done = self.lab.run(*self.command, *arguments)
        print(f"$ steer compose {' '.join(arguments)}", done.stderr + done.stdout, sep="\n")
        assert done.returncode == code, done.stderr
        return done.stderr + done.stdout

    def release(self, number: int, fault: str = "") -> str:
        self.write(number, fault)
        return self.run("up", "--build", "--wait", code=1 if fault else 0)

    def pod(self) -> dict:
        (pod,) = self.lab.client.list("pods", self.name, labels=WEB).items
        return pod

    def restart_container(self) -> None:
        def restarts() -> int:
            return self.pod()["status"]["containerStatuses"][0]["restartCount"]

        before = restarts()
        self.lab.run(*self.command, "exec", "-T", "web", "kill", "1")
        eventually(lambda: restarts() > before, "the container has restarted")

    def request(
        self, path: str = "/", body: str | None = None, *, node: int = 0, port: int = 443, login: str | None = None
    ) -> tuple[int, str]:
        """Return the status and the text of a node's answer, or 0 and the error. `login` is USER:PASSWORD."""
        headers = {"Host": self.host}
        if login is not None:
            headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"

        def ask() -> tuple[int, str]:
            enter_network(self.lab.topology.switch)
            connection = http.client.HTTPConnection(self.lab.topology.workers[node].address, port, timeout=REQUEST_S)
            try:
                connection.connect()
                if port == 443:
                    connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.host)
                connection.request("GET" if body is None else "POST", path, body, headers)
                answer = connection.getresponse()
                return answer.status, answer.read().decode().strip()
            except (OSError, http.client.HTTPException) as error:
                return 0, repr(error)
            finally:
                connection.close()

        answers = []
        in_thread(lambda: answers.append(ask())).result()
        return answers[0]

    def served(self, node: int = 0) -> str:
        """Wait for the site, and return its first page."""

        def text() -> str:
            status, text = self.request(node=node)
            assert status == 200, text
            return text

        return eventually(text, f"{self.host} answers", every=PAUSE_S)

    @contextmanager
    def load(self) -> Iterator[Load]:
        """Order steadily. Afterwards, the database must have every accepted order."""
        load, stop = Load(), threading.Event()

        def order() -> None:
            while not stop.wait(PAUSE_S):
                name = str(next(self._orders))
                status, text = self.request(body=name)
                if status == 200:
                    load.accepted[name] = text
                else:
                    load.failed.append(f"{status} {text}")

        ordering = in_thread(order)
        try:
            yield load
        finally:
            stop.set()
            ordering.result()
        print(f"{len(load.accepted)} orders accepted, {len(load.failed)} failed: {set(load.failed)}")
        self.served()
        assert load.accepted
        assert load.accepted.keys() <= set(self.request("/orders")[1].split())


def load_django(lab: Lab, directory: Path) -> None:
    """Give a lab the image cases.test/django, with this machine's Python, and Django and gunicorn from PyPI."""
    python, packages = Path(sys.executable).resolve(), ROOT / "build" / f"django-{sys.implementation.cache_tag}"
    install = ("pip", "install", "--quiet", "--python", python, "--target", packages)
    subprocess.run([Path(sys.executable).with_name("uv"), *install, "django", "gunicorn"], check=True)
    files = python_files({path.relative_to(packages): path for path in packages.rglob("*")})
    environment = ("PATH=/bin", "PYTHONPATH=/packages", "PYTHONPYCACHEPREFIX=/data/bytecode")
    image = build([files], env=environment)
    write_archive(directory / "django.tar", {"cases.test/django": image})
    lab.steer("image", "load", str(directory / "django.tar"))
