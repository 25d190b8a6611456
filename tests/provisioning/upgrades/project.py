"""A Compose project of the previous release, which keeps writing to its volume. Call these from the hosts' network."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from steersman import Client
from steersman.types import Pod
from steersman_lab.drill.applications import BUSYBOX
from steersman_lab.topology import Host
from tests.e2e.raised import eventually
from tests.provisioning.plays import Site
from tests.provisioning.upgrades.load import PAUSE_S

NAME, PORT = "counter", 8090
# It continues after the last row that is on the disk. Compose reads $$ as $.
COUNTER = """
trap exit TERM; touch /data/rows; row=$$(wc -l </data/rows); echo $$row >/data/found; httpd -p 8080 -h /data
while row=$$((row + 1)) && echo $$row >>/data/rows && sync /data/rows; do sleep 0.2; done
"""
SERVICE = {
    "image": BUSYBOX,
    "command": ["sh", "-c", COUNTER],
    "restart": "always",
    "ports": [f"{PORT}:8080"],
    "volumes": ["data:/data"],
}


class Project:
    def __init__(self, site: Site, client: Client, nodes: Sequence[Host]) -> None:
        self.site, self.client, self.nodes = site, client, nodes

    def create(self, steer: Path) -> None:
        file = self.site.home / "compose.yaml"
        file.write_text(json.dumps({"name": NAME, "services": {NAME: SERVICE}, "volumes": {"data": {}}}))
        config = self.site.secrets / "config.yaml"
        done = self.site.run(str(steer), "--config", str(config), "compose", "-f", str(file), "up", "--wait")
        assert done.returncode == 0, done.stdout + done.stderr
        self._await_row_after(0)
        self._expect_sparse_image()

    def _expect_sparse_image(self) -> None:
        """Serves 0.9.0: the form of its Compose volumes."""
        (claim,) = self.client.list("persistentvolumeclaims", NAME)
        (node,) = (node for node in self.nodes if node.name == self._pod().spec.node_name)
        images = f"/var/lib/steersman/volumes/*{claim['spec']['volumeName']}*.img"
        size, blocks = map(int, self.site.on(node, f"stat -c '%s %b' {images}").split())
        assert 512 * blocks < size / 2

    def _pod(self) -> Pod:
        (pod,) = self.client.list(Pod, NAME)
        return pod

    def _read(self, node: Host, file: str) -> str:
        """Serves 0.9.0: its published ports answer on every node."""
        done = self.site.run("curl", "-fsSm5", "--noproxy", "*", f"{node.address}:{PORT}/{file}")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def _last_row(self, node: Host) -> int:
        rows = self._read(node, "rows").split()
        assert rows == [str(row + 1) for row in range(len(rows))], "rows are missing or repeated"
        return len(rows)

    def _await_row_after(self, row: int) -> None:
        for node in self.nodes:
            eventually(lambda node=node: self._last_row(node) > row, f"{node.name} serves a row after {row}", every=1)

    def _agent_log(self, node: Host) -> str:
        return self.site.on(node, "journalctl --unit steersman-node --lines 100")

    @contextmanager
    def undisturbed(self) -> Iterator[None]:
        """Fail if a request to the published port fails, the container restarts, or it can no longer write."""
        before = self._pod().status.container_statuses
        with self.site.load(PORT, self.nodes, pause_s=PAUSE_S, path="/rows") as load:
            yield
        print(f"    {load.answered.total()} requests to the project")
        assert not load.refused, "\n".join([*load.refused, *map(self._agent_log, self.nodes)])
        assert len(load.answered) == len(self.nodes)
        assert [each.container_id for each in self._pod().status.container_statuses] == [before[0].container_id]
        self._await_row_after(self._last_row(self.nodes[0]))

    def replace_pod(self) -> None:
        """The volume is mounted again, and the new container must find every row."""
        last = self._last_row(self.nodes[0])
        self.site.steer("delete", "pods", "--all", "-n", NAME)
        self._await_row_after(last)
        assert int(self._read(self.nodes[0], "found")) >= last
        self._expect_sparse_image()
