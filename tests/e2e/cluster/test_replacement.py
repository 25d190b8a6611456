"""A lab whose hosts are replaced one by one, by the lab's own commands, while it is written to and watched."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman import ApiError, Client
from steersman_lab.topology import GRPC_PORT
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT, Lab, eventually
from tests.peers.kubectl.versions import newest

# A program that was given the first members' own addresses and outlives them: it asks now and then who they are.
# It prints what was acknowledged; the members that it knows, and its errors, go to stderr.
WRITER = """
import asyncio, itertools, sys
from steersman import AsyncClient
from steersman.errors import ApiError

async def main():
    async with AsyncClient.connect() as client:
        for number in itertools.count():
            name = f"direct-{number}"
            try:
                if number % 10 == 0:
                    print("members:", *await client.sync_members(timeout=2.0), file=sys.stderr, flush=True)
                body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
                await client.create(body, timeout=5.0)
                print(name, flush=True)
            except ApiError as error:
                print(error, file=sys.stderr, flush=True)
            await asyncio.sleep(0.05)

asyncio.run(main())
"""


class Load:
    """Writes through the balancer and past it, and a watch that is to tell each of them once."""

    def __init__(self, lab: Lab, folder: Path) -> None:
        self.acknowledged: list[str] = []
        self.watched: list[str] = []
        self.stopping = threading.Event()
        self._lab = lab
        addresses = [f"{host.address}:{GRPC_PORT}" for host in lab.topology.founders]
        pki = lab.topology.directory / "pki"
        files = {"ca": str(pki / "ca.crt"), "certificate": str(pki / "admin.crt"), "key": str(pki / "admin.key")}
        config = folder / "direct.yaml"
        config.write_text(json.dumps({"current": "direct", "clusters": {"direct": {"members": addresses, **files}}}))
        self._direct_log, self._direct_errors = folder / "direct", folder / "direct-errors"
        with self._direct_log.open("wb") as out, self._direct_errors.open("wb") as errors:
            self.direct = subprocess.Popen(
                lab.switch_argv(sys.executable, "-c", WRITER),
                stdout=out,
                stderr=errors,
                env={**lab.environment, "STEERSMAN_CONFIG": str(config)},
                cwd=ROOT,
            )
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._write, self._watch)]
        for thread in self._threads:
            thread.start()

    def _client(self) -> Client:
        return Client.connect(self._lab.topology.name, path=self._lab.config)

    def _write(self) -> None:
        client, number = self._client(), 0
        while not self.stopping.wait(0.05):
            name, number = f"balanced-{number}", number + 1
            try:
                client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}, timeout=5.0)
                self.acknowledged.append(name)
            except ApiError:
                continue
        client.close()

    def _watch(self) -> None:
        for event in self._client().watch("configmaps", "default"):
            if event.type == "ADDED":
                self.watched.append(event.object["metadata"]["name"])

    def written_past_it(self) -> list[str]:
        return self._direct_log.read_text().split()

    def direct_stderr(self) -> list[str]:
        return self._direct_errors.read_text().splitlines()

    def known_members(self) -> list[str]:
        """The addresses that the direct writer uses by now."""
        return next((line.split()[1:] for line in reversed(self.direct_stderr()) if line.startswith("members:")), [])

    def end(self) -> list[str]:
        """Stop writing; everything that was acknowledged."""
        self.stopping.set()
        self._threads[0].join()
        self.direct.kill()
        self.direct.wait()
        return [*self.acknowledged, *self.written_past_it()]


@pytest.fixture
def replaced(tmp_path: Path) -> Iterator[Lab]:
    """One member: `tests/integration/cluster` replaces three."""
    with raised("r", 1, 1, tmp_path, "--no-images") as found:
        yield found


@pytest.mark.release
def test_replacing_every_member_of_a_lab_under_load_loses_nothing_and_everyone_follows(
    replaced: Lab, tmp_path: Path
) -> None:
    lab = replaced
    load = Load(lab, tmp_path)
    try:
        eventually(lambda: load.acknowledged and load.written_past_it(), "both writers have begun")
        for number, old in enumerate(lab.members):
            lab.command("add-host", "--control")
            eventually(lambda: len(load.known_members()) > len(lab.members), "the direct writer knows the new member")
            lab.command("remove-host", old)
            before = len(load.acknowledged), len(load.written_past_it())
            eventually(lambda b=before: len(load.acknowledged) > b[0] + 5, f"writes go on without {old}")
            eventually(lambda b=before: len(load.written_past_it()) > b[1] + 5, "also past the balancer")
            names = [member["name"] for member in json.loads(lab.steer("cluster", "members", "-o", "json"))["members"]]
            assert f"control-{len(lab.members) + 1 + number}" in names
            assert old not in names
        eventually(lambda: len(load.acknowledged) + len(load.written_past_it()) > 50, "enough writes are acknowledged")
        acknowledged = load.end()
    finally:
        load.stopping.set()
        load.direct.kill()
        print("the direct writer:", *load.direct_stderr()[-20:], sep="\n")  # shown with a failure
    assert len(acknowledged) > 50
    kept = {document["metadata"]["name"] for document in lab.client.list("configmaps", "default").items}
    assert set(acknowledged) <= kept, "an acknowledged write is gone"
    eventually(lambda: set(acknowledged) <= set(load.watched), "the watch tells all of them")
    assert len(load.watched) == len(set(load.watched)), "and none twice"

    # Whatever found the first members finds the new ones: the agent also after a restart, kubectl by the same kubeconfig.
    lab.settle()
    sessions = "grep -c 'is up' /var/log/steersman/node.log"
    before_restart = int(lab.on("node-1", sessions))
    lab.kill_process("node-1", "node")
    eventually(lambda: int(lab.on("node-1", sessions)) > before_restart, "the agent is back")
    argv = [
        newest().path,
        "--kubeconfig",
        str(lab.topology.kubeconfig),
        "get",
        "configmap",
        acknowledged[-1],
        "-o",
        "name",
    ]
    assert subprocess.run(argv, capture_output=True, text=True, check=True).stdout == f"configmap/{acknowledged[-1]}\n"

    # Nodes come and go, too.
    lab.command("add-host")
    assert "node-2" in lab.steer("get", "nodes")
    lab.command("remove-host", "node-1")
    assert "node-1" not in lab.steer("get", "nodes")
    refused = lab.run("lab", "remove-host", "--name", lab.topology.name, "node-1")
    assert refused.returncode == 1
    assert "has no host 'node-1'" in refused.stderr
