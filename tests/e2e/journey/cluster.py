"""The cluster of a journey: a lab, or three installed hosts that are each a member and a node.

Both are namespaces on one switch. The owner works from the switch, which has no route out. Each node has its state and
its volumes on a small disk in memory, and only that disk is ever filled.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from steersman import Client, config
from steersman._children import module_command
from steersman_lab import cluster as labs
from steersman_lab import faults, hosts, restrictions
from steersman_lab.topology import GRPC_PORT, RAFT_PORT, REST_PORT, Host, Topology
from steersman_node.volumes.diskimages import loopdevices
from tests.e2e.datahistories.disks import Disk, Thresholds
from tests.e2e.labs import raised
from tests.e2e.raised import Lab
from tests.provisioning.bare_hosts import SHARED_DIRECTORY
from tests.provisioning.commands import STEER, join
from tests.provisioning.plays import Site, build_release
from tests.support.claims import Claim, clear_abandoned, own_name
from tests.support.manual import runbook
from tests.support.restic import create_repository

DISK_MIB: Final = 3000  # only what is written takes memory
EVICTION: Final = Thresholds((DISK_MIB << 20) // 10)  # the default share. As an amount, it ignores the machine's disk
PRESSURE_PERIOD_S: Final = 10
FLAGS: Final = (EVICTION.flag, f"--node-flag=--eviction-pressure-transition-period={PRESSURE_PERIOD_S}s")
PASSWORD: Final = "only a test"
# The images that the journey builds go with its hosts.
BUILDER_STORAGE: Final = (
    '[storage]\ndriver = "overlay"\ngraphroot = "{directory}/images"\nrunroot = "{directory}/run"\n'
)


class Cluster(Lab, ABC):
    """The hosts, as seen from the switch. `repository` is the directory of the backups, and `directory` the journey's."""

    access: config.ClusterConfig
    repository: Path
    members_repository: str  # its path on the members

    def __init__(self, topology: Topology, directory: Path) -> None:
        super().__init__(topology, directory / "owner.yaml")
        self.directory = directory
        self.disks: dict[str, Disk] = {}

    def open(self) -> None:
        """Give the nodes their disks, complete the installation, and connect."""
        memory = self.topology.directory / "disks"
        memory.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", memory], check=True)
        (memory / "builder.conf").write_text(BUILDER_STORAGE.format(directory=memory / "builder"))
        self.environment["CONTAINERS_STORAGE_CONF"] = str(memory / "builder.conf")
        for node in self.nodes:
            self.power_off(node)
            self.disks[node] = Disk(memory / node, EVICTION, DISK_MIB)
            state = self._state_directory(self.topology.host(node))
            subprocess.run(["cp", "--archive", f"{state}/.", self.disks[node].directory], check=True)
            subprocess.run(["mount", "--bind", self.disks[node].directory, state], check=True)
            self.power_on(node)
        create_repository(self.repository, PASSWORD)
        access, member_user = self._install()
        subprocess.run(["chown", "-R", f"{member_user}:{member_user}", self.repository], check=True)
        self.connect(access)

    def connect(self, access: config.ClusterConfig) -> None:
        controls = self.topology.controls
        members = tuple(host.at(GRPC_PORT) for host in controls)
        self.rest_url = f"https://{controls[0].at(REST_PORT)}"
        self.access = replace(access, members=members, server=self.rest_url)
        config.save(self.access, self.config, make_current=True)
        self.environment |= {"RESTIC_REPOSITORY": str(self.repository), "RESTIC_PASSWORD": PASSWORD}
        self.environment["XDG_CACHE_HOME"] = str(self.topology.directory / "cache")
        self.client = Client.connect(path=self.config)

    def close(self) -> None:
        """Free the loop devices of the volumes, which belong to the machine."""
        for disk in self.disks.values():
            for image in disk.directory.glob("volumes/*.img"):
                loopdevices.detach(image)

    def restore_state(self, snapshot: Path) -> None:
        """Give the stopped members a snapshot, as operating/recover-control-plane.md says."""
        controls = self.topology.controls
        members = ",".join(f"{host.name}={host.at(RAFT_PORT)}" for host in controls)
        for host in controls:
            state = self._state_directory(host)
            data = state / "control" if (state / "control").exists() else state
            user = (data / "raft").stat().st_uid
            shutil.rmtree(data / "raft")
            flags = [f"--data-dir={data}", f"--name={host.name}"]
            flags += [f"--initial-cluster={members}", f"--cluster-token={snapshot.stem}"]
            command = module_command("steersman_control.main", "snapshot", "restore", str(snapshot), *flags)
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            subprocess.run(["chown", "-R", str(user), data], check=True)

    def power_off(self, host: str) -> None:
        hosts.kill(self.topology, self.topology.host(host))

    @abstractmethod
    def power_on(self, host: str) -> None: ...

    @abstractmethod
    def members_stopped(self) -> AbstractContextManager[None]:
        """Stop all members, while the nodes keep running."""

    @abstractmethod
    def _state_directory(self, host: Host) -> Path:
        """The machine's path of a host's /var/lib/steersman."""

    @abstractmethod
    def _install(self) -> tuple[config.ClusterConfig, int]:
        """Return the administrator's credentials, and the ID of the members' user."""


class LabCluster(Cluster):
    def __init__(self, name: str, directory: Path) -> None:
        super().__init__(labs.load(name), directory)
        self.repository = restrictions.BACKUP_DIRECTORY / name
        self.members_repository = str(self.repository)

    @staticmethod
    @contextmanager
    def hosts(directory: Path, *, is_small: bool) -> Iterator[Topology]:
        members, nodes = (1, 2) if is_small else (3, 3)
        with raised("o", members, nodes, directory, "--offline", *FLAGS) as lab:
            try:
                yield lab.topology
            finally:
                shutil.rmtree(restrictions.BACKUP_DIRECTORY / lab.topology.name, ignore_errors=True)

    def power_on(self, host: str) -> None:
        labs.start(self.topology, self.topology.host(host))

    def members_stopped(self) -> AbstractContextManager[None]:
        return faults.powered_off(self.topology, *self.topology.controls)

    def _state_directory(self, host: Host) -> Path:
        return self.topology.host_directory(host) / "state"

    def _install(self) -> tuple[config.ClusterConfig, int]:
        return labs.access(self.topology), restrictions.USER_ID


class InstalledCluster(Cluster):
    def __init__(self, name: str, directory: Path) -> None:
        self._site = _site(name, directory)
        super().__init__(self._site.topology, directory)
        self.repository = self._site.lab.shared / "backups"
        self.members_repository = f"{SHARED_DIRECTORY}/backups"

    @staticmethod
    @contextmanager
    def hosts(directory: Path, *, is_small: bool) -> Iterator[Topology]:
        """Three is the smallest number of hosts that survives the loss of one."""
        build_release()
        clear_abandoned()
        site = _site(own_name("o"), directory)
        claim = Claim(site.topology.name)
        try:
            site.lab.up()
            site.unpack("package")
            yield site.topology
        finally:
            for host in site.topology.controls:
                root = site.topology.host_directory(host) / "written"
                with (directory / f"{host.name}.log").open("w") as log:
                    subprocess.run(["journalctl", "--utc", "--root", root], stdout=log, check=False)
            site.lab.down()
            claim.release()

    @property
    def nodes(self) -> list[str]:
        return self.members

    def power_on(self, host: str) -> None:
        self._site.lab.boot(self.topology.host(host))
        self._site.lab.wait(self.topology.host(host))

    @contextmanager
    def members_stopped(self) -> Iterator[None]:
        try:
            for host in self.members:
                self.on(host, "systemctl stop steersman-control")
            yield
        finally:
            for host in self.members:
                self.on(host, "systemctl start --no-block steersman-control")

    def _state_directory(self, host: Host) -> Path:
        return self.topology.host_directory(host) / "steersman"

    def _install(self) -> tuple[config.ClusterConfig, int]:
        site = self._site
        first, *others = self.topology.controls
        flags = " ".join(f"'{flag}'" for flag in FLAGS)
        mirror = f"--registry-mirror registry.lab={site.lab.mirror}"
        created = json.loads(site.on(first, f"{STEER} cluster init {mirror} {flags} -o json"))
        for host in others:
            site.on(host, join(site, created["joinControl"]["token"], "--control", flags))
        for host in self.topology.controls:
            site.on(host, runbook("backup.md", "A directory on installed machines").text)
        home = self.topology.host_directory(first) / "home"
        files = [next(home.rglob(name)) for name in ("ca.crt", "admin.crt", "admin.key")]
        return config.ClusterConfig(self.topology.name, (), *files), int(site.on(first, "id -u steersman"))


def _site(name: str, directory: Path) -> Site:
    return Site(3, 0, directory, name, devices=("loop-control",))  # for disk images, which replicated volumes need
