"""The ageing test's world, in which nodes also stay off, lose their disks and are replaced, and the state goes back.

`power_on`, `power_off`, `add_node` and `restore_state` return when the control plane has noticed the change.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from random import Random

from steersman._children import module_command
from steersman.types import Node
from steersman_common.volumes.local import DEFAULT_PARENT, SHARED_PATH
from steersman_lab import cluster as labs
from steersman_lab import hosts
from steersman_lab.topology import RAFT_PORT, Host
from steersman_storage import nodepages
from tests.e2e.cluster.ageing.events import DAY, Events, faketime, set_clock
from tests.e2e.datahistories.cluster import SmallDiskLab
from tests.e2e.datahistories.disks import Disk
from tests.e2e.raised import eventually

WORKSTATION = "the workstation"


class World(Events):
    """The hosts of a lab. `workstation` is a directory for the clock of the machine on which the user runs `steer`."""

    def __init__(self, cluster: SmallDiskLab, draw: Random, workstation: Path) -> None:
        super().__init__(cluster.lab, draw)
        self.cluster = cluster
        self.has_fake_clocks = False
        self._workstation = workstation
        self._workstation_error_s = 0
        # The lab's own token would expire when the clocks advance.
        token = cluster.client.create_join_token(ttl_seconds=365 * DAY).token
        secrets = labs.secrets(self.topology) | {"join_token": token}
        (self.topology.directory / "secrets.json").write_text(json.dumps(secrets))

    def settle(self) -> None:
        """Wait until exactly the nodes that are running are Ready, and answer."""

        def has_noticed() -> bool:
            ready = {node.name for node in self.lab.client.list(Node) if node.ready}
            assert ready == set(filter(self.cluster.is_on, self.lab.nodes)), f"the Ready nodes are {ready}"
            for node in ready:
                status, body = self.lab.client.call(lambda client, name=node: nodepages.read(client, name, "healthz"))
                assert status == 200, f"{node}: {body}"
                if self.topology.storage:
                    self.lab.on(node, f"mountpoint {SHARED_PATH}")
            return True

        eventually(has_noticed, "the control plane knows which nodes are running", every=0.3)

    # --- nodes and disks ---

    def cut_power(self, host: str) -> None:
        hosts.kill(self.topology, self.topology.host(host))

    def power_off(self, node: str) -> None:
        self.cut_power(node)
        self.settle()

    def power_on(self, node: str) -> None:
        self._boot(self.topology.host(node))
        self.settle()

    def freeze(self, node: str) -> None:
        """Suspend a node, which can then return much faster than by booting."""
        hosts.pause(self.topology, self.topology.host(node), paused=True)
        eventually(lambda: not self.lab.client.get(Node, node).ready, f"{node} is not Ready", every=0.3)

    def thaw(self, node: str) -> None:
        hosts.pause(self.topology, self.topology.host(node), paused=False)

    def _boot(self, host: Host) -> None:
        """Boot a host, and mount its disk before its agent has loaded."""
        labs.start(self.topology, host)
        if host.role == "node" and self.cluster.disks[host.name].is_mounted:
            agent = eventually(lambda: self.lab.pid(host.name, "node"), "the agent is started", every=0.02)
            os.kill(agent, signal.SIGSTOP)
            self.cluster.mount(host.name)
            os.kill(agent, signal.SIGCONT)

    def erase_system(self, node: str) -> None:
        """Erase the agent's identity and records, while the node is off."""
        state = self.topology.host_directory(self.topology.host(node)) / "state"
        subprocess.run(["find", state, "-mindepth", "1", "-delete"], check=True)

    def set_mounted(self, node: str, *, mounted: bool) -> None:
        """Mount or unmount a node's disk, also for later boots."""
        self.cluster.disks[node].is_mounted = mounted
        if self.cluster.is_on(node) and mounted:
            self.cluster.mount(node)
        elif self.cluster.is_on(node):
            self.lab.on(node, f"umount --lazy {DEFAULT_PARENT}")

    def forget_removed_hosts(self) -> None:
        """`steer lab remove-host` has deleted the host's own disk, and the disk of its volumes goes with it."""
        self.topology = self.lab.topology = labs.load(self.topology.name)
        for node in self.cluster.disks.keys() - self.lab.nodes:
            self.cluster.disks.pop(node).destroy()

    def add_node(self) -> str:
        self.topology, host = self.topology.with_another("node")
        self.lab.topology = self.topology
        labs.save(self.topology)
        self.cluster.new_disk(host.name)
        if self.has_fake_clocks:
            self._install_clock(host)
        self.power_on(host.name)
        return host.name

    # --- the control plane ---

    @contextmanager
    def member_on(self, disk: Disk) -> Iterator[None]:
        """The member keeps its data on a node's disk during the block, as on a host that is both."""
        (member,) = self.topology.controls
        state = self.topology.host_directory(member) / "state"
        shared = disk.directory / "member"
        hosts.kill(self.topology, member)
        subprocess.run(["cp", "--archive", state, shared], check=True)
        subprocess.run(["mount", "--bind", shared, state], check=True)
        try:
            self._boot(member)
            self.settle()
            yield
        finally:
            hosts.kill(self.topology, member)
            subprocess.run(["umount", "--lazy", state], check=True)
            shutil.rmtree(state)
            subprocess.run(["mv", shared, state], check=True)
        self._boot(member)
        self.settle()

    def restore_state(self, snapshot: Path) -> None:
        (member,) = self.topology.controls
        state = self.topology.host_directory(member) / "state"
        hosts.kill(self.topology, member)
        subprocess.run(["rm", "-r", state / "raft"], check=True)
        flags = [f"--data-dir={state}", f"--name={member.name}"]
        flags.append(f"--initial-cluster={member.name}={member.at(RAFT_PORT)}")
        command = module_command("steersman_control.main", "snapshot", "restore", str(snapshot), *flags)
        subprocess.run(command, check=True, capture_output=True, env=os.environ | self.workstation_environment())
        self._boot(member)
        self.settle()

    # --- clocks ---

    def fake_clocks(self) -> None:
        self.has_fake_clocks = True
        super().fake_clocks()

    def wrong_clock(self) -> str:
        """One clock is fast until the next event that sets it. A slow clock would reject the certificates."""
        error_s, host = self.draw.choice((600, 3 * 3600)), self.draw.choice([None, *self.running])
        self._workstation_error_s = 0 if host else error_s
        self._set_clocks([host] if host else [], error_s)
        return f"{host.name if host else WORKSTATION} is {error_s} s ahead"

    def _set_clocks(self, victims: Sequence[Host], error_s: int = 0) -> None:
        super()._set_clocks(victims, error_s)
        set_clock(self._workstation, self.age_s + self._workstation_error_s)

    def workstation_environment(self) -> dict[str, str]:
        return faketime(self._workstation) if self.has_fake_clocks else {}
