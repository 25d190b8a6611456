"""Bare hosts and the plays of `ansible/`, run as a user runs them: `ansible-playbook` with an inventory, from a machine
on the hosts' network.
"""

from __future__ import annotations

import gzip
import http.client
import io
import json
import os
import re
import ssl
import subprocess
import tarfile
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from steersman_installer import hostfacts
from steersman_installer.packing import Release
from steersman_lab.balancer import enter_network
from steersman_lab.registry_images import in_thread
from steersman_lab.topology import Host, Topology
from tests.e2e.raised import eventually
from tests.provisioning.bare_hosts import BareLab
from tests.support.claims import own_name
from tests.support.patience import PATIENCE_S

ROOT = Path(__file__).resolve().parents[2]
RELEASE = ROOT / "build" / "steersman-release.tar.gz"
RECAP = re.compile(r"^(\S+)\s+: ok=(\d+)\s+changed=(\d+)\s+unreachable=(\d+)\s+failed=(\d+)", re.MULTILINE)
PLAY_S = 5 * PATIENCE_S  # the longest that a play may take: a guard against one that hangs
COMMAND_S = 2 * PATIENCE_S  # the same for any other command
REQUEST_S = 5.0
WEBSITE = "guestbook.example"
STATIC_PAGE = "/healthz"  # of the guestbook, whose main page starts a dozen processes


@dataclass(frozen=True, slots=True)
class Played:
    """What a play said, and what it did on each host."""

    output: str
    code: int
    changed: dict[str, int]
    failed: dict[str, int]

    @property
    def one_line(self) -> str:
        """The output as one line: Ansible breaks long messages where it likes."""
        return " ".join(self.output.split())


@dataclass(slots=True)
class Load:
    """Requests to an application, one after the other at each address, while something else happens."""

    answered: Counter[str] = field(default_factory=Counter)
    refused: list[str] = field(default_factory=list)


class Site:
    """Bare hosts, their inventory, and a home for the cluster's secrets."""

    def __init__(
        self, control: int, nodes: int, home: Path, name: str = "", ip_family: str = "ipv4", devices: Sequence[str] = ()
    ) -> None:
        self.topology = Topology(name or own_name("p"), control, nodes, ip_family=ip_family)
        self.lab = BareLab(self.topology, devices)
        self.home = home
        self.inventory = self.lab.inventory()

    @property
    def secrets(self) -> Path:
        return self.home / ".steersman" / "clusters" / self.topology.name

    @property
    def environment(self) -> dict[str, str]:
        return {
            **os.environ,
            "HOME": str(self.home),
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_NOCOLOR": "1",
            "ANSIBLE_LOG_PATH": str(self.home / "ansible.log"),
            "COLUMNS": "200",
        }

    def start(self, *command: str) -> subprocess.Popen[bytes]:
        """Like `run`, but in the background, and in a process group of its own."""
        argv = self.lab.inside(*command)
        return subprocess.Popen(argv, cwd=ROOT / "ansible", env=self.environment, start_new_session=True)

    def run(self, *command: str, timeout: float = COMMAND_S) -> subprocess.CompletedProcess[str]:
        """A command of the administrator's, on the hosts' network."""
        return subprocess.run(
            self.lab.inside(*command),
            cwd=ROOT / "ansible",
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )

    def play(self, name: str, *arguments: str, **variables: Any) -> Played:
        """`ansible-playbook NAME ARGUMENTS`, as it ends."""
        inventory = self.home / "inventory.yml"
        inventory.write_text(yaml.safe_dump(self.inventory))
        extra = ("-e", json.dumps(variables)) if variables else ()
        done = self.run("ansible-playbook", "-i", str(inventory), name, *arguments, *extra, timeout=PLAY_S)
        found = RECAP.findall(done.stdout)
        changed = {host: int(changed) for host, _, changed, _, _ in found}
        failed = {host: int(unreachable) + int(failed) for host, _, _, unreachable, failed in found}
        return Played(done.stdout + done.stderr, done.returncode, changed, failed)

    def must_play(self, name: str, *arguments: str, **variables: Any) -> Played:
        """The same; it must succeed."""
        played = self.play(name, *arguments, **variables)
        assert played.code == 0, played.output[-6000:]
        return played

    def steer(self, *arguments: str, timeout: float = COMMAND_S) -> str:
        """What `steer ARGUMENTS` prints; it must succeed."""
        steer = str(ROOT / ".venv" / "bin" / "steer")
        done = self.run(steer, "--config", str(self.secrets / "config.yaml"), *arguments, timeout=timeout)
        assert done.returncode == 0, f"steer {' '.join(arguments)}: {done.stdout}{done.stderr}"
        return done.stdout

    def on(self, host: Host, script: str) -> str:
        """What a shell's script prints on a host; it must succeed."""
        done = subprocess.run(
            self.lab.ssh(host, script), capture_output=True, text=True, timeout=COMMAND_S, check=False
        )
        assert done.returncode == 0, f"on {host.name}: {script}: {done.stdout}{done.stderr}"
        return done.stdout

    def unpack(self, name: str, *hosts: Host, archive: Path = RELEASE) -> None:
        """Unpack a release into /opt/NAME, by default on all hosts. The hosts share the files as hard links."""
        hosts = hosts or (*self.topology.controls, *self.topology.workers)
        first, *others = (self.topology.host_directory(host) / "opt" / name for host in hosts)
        for directory in (first, *others):
            directory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-xzf", archive, "-C", first], check=True)
        for directory in others:
            subprocess.run(["cp", "--archive", "--link", "--no-target-directory", first, directory], check=True)

    def preload_release(self) -> None:
        """Put the release where site.yml would, which then neither copies nor unpacks it for each host."""
        self.unpack(f"steersman/releases/{Release.of_archive(RELEASE).id}")

    def leave_out_monitoring(self) -> None:
        del self.inventory["all"]["children"]["monitoring"]

    def scraped(self) -> dict[str, set[str]]:
        """Prometheus' scrape pools -> the states of their targets."""
        page = json.loads(
            self.on(self.topology.controls[0], "curl --silent --fail http://localhost:9090/api/v1/targets")
        )
        found: dict[str, set[str]] = {}
        for target in page["data"]["activeTargets"]:
            found.setdefault(target["scrapePool"], set()).add(target["health"])
        return found

    def await_scraped(self) -> None:
        """Wait until Prometheus reaches everything."""
        eventually(
            lambda: len(self.scraped()) >= 6 and set.union(*self.scraped().values()) == {"up"},
            "all targets are up",
            within=COMMAND_S,
            every=2,
        )

    def containers(self) -> dict[str, tuple[str, int]]:
        """Pod/container -> which start of it runs, and how often it was restarted."""
        pods = json.loads(self.steer("get", "pods", "-A", "-o", "json"))["items"]
        return {
            f"{pod['metadata']['name']}/{status['name']}": (status["containerID"], status["restartCount"])
            for pod in pods
            for status in pod["status"].get("containerStatuses", ())
        }

    @contextmanager
    def load(
        self,
        port: int,
        hosts: Sequence[Host] = (),
        tls: ssl.SSLContext | None = None,
        pause_s: float = 0.05,
        path: str = STATIC_PAGE,
    ) -> Iterator[Load]:
        """Ask every node's port all the time, from outside the cluster. With `tls`, ask for the site `WEBSITE`."""
        load, stop = Load(), threading.Event()

        def ask(address: str) -> None:
            enter_network(self.topology.switch)
            while not stop.is_set():
                connection = http.client.HTTPConnection(address, port, timeout=REQUEST_S)
                try:
                    if tls is not None:
                        connection.connect()
                        connection.sock = tls.wrap_socket(connection.sock, server_hostname=WEBSITE)
                    connection.request("GET", path, headers={"Host": WEBSITE})
                    answer = connection.getresponse()
                    if answer.status == 200 and answer.read():
                        load.answered[address] += 1
                    else:
                        load.refused.append(f"{address}: HTTP {answer.status}")
                except (OSError, http.client.HTTPException) as error:
                    load.refused.append(f"{time.strftime('%X')} {address}: {error!r}")
                finally:
                    connection.close()
                stop.wait(pause_s)

        asking = [in_thread(lambda address=host.address: ask(address)) for host in hosts or self.topology.workers]
        try:
            yield load
        finally:
            stop.set()
            for one in asking:
                one.result(timeout=2 * REQUEST_S)


def another_release(target: Path, name: str = "next-release", *, broken: bool = False) -> str:
    """Write the same release under another name, as a new version would be; answers that name.

    The member of a `broken` release exits when it starts. It can be imported, or the installer would refuse it earlier.
    """
    with (
        tarfile.open(RELEASE) as source,
        gzip.open(target, "wb", compresslevel=1) as packed,
        tarfile.open(fileobj=packed, mode="w") as out,
    ):
        for entry in source:
            data = source.extractfile(entry) if entry.isfile() else None
            if entry.name == "./VERSION" and data is not None:
                text = "\n".join([*data.read().decode().splitlines()[:2], name, ""]).encode()
                entry.size, data = len(text), io.BytesIO(text)
            if broken and entry.name.endswith("/steersman_control/member/member.py") and data is not None:
                text = data.read() + b"import sys\nif 'run' in sys.argv: sys.exit('this release is broken')\n"
                entry.size, data = len(text), io.BytesIO(text)
            out.addfile(entry, data)
    return name


def build_release() -> None:
    """Pack this checkout for the hosts' Python, unless that is done. Modules run in parallel, and share the archive."""
    script = ROOT / "scripts/build-release"
    options = ("--if-changed", "--python", hostfacts.pythons()[0])
    subprocess.run(["flock", "--close", script, script, *options], check=True, timeout=PLAY_S)
