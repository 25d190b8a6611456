"""The installed cluster of the reference host, in the place of a lab.

The tests and `steer` run at native speed on the world's workstation, to which the guest's API ports are forwarded.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from steersman import Client, config
from steersman_lab import registry_images
from steersman_lab.topology import Topology
from tests.e2e.raised import GUEST, Lab, eventually
from tests.vm.guest import HOSTNAME, USER, Guest


class Installed(Lab):
    def __init__(self, directory: Path) -> None:
        super().__init__(Topology("installed", 1, 1), directory / "config.yaml")
        self.guest = Guest(Path(os.environ[GUEST]))
        files = [directory / name for name in ("ca.crt", "admin.crt", "admin.key")]
        for file in files:
            file.write_text(self.on(HOSTNAME, f"find /home/{USER}/.steersman -name {file.name} | xargs cat"))
        access = config.ClusterConfig(self.topology.name, ("127.0.0.1:7443",), *files)
        config.save(access, self.config, make_current=True)
        self.client = Client.connect(path=self.config)
        registry_images.push_missing(access, registry_images.by_name())

    @property
    def members(self) -> list[str]:
        return [HOSTNAME]

    def shell_argv(self, host: str, script: str) -> list[str]:
        assert host == HOSTNAME
        return self.guest.ssh(f"sh -c {shlex.quote(script)}", user="root")

    def pid(self, host: str, service: str) -> int:
        return int(self.on(host, f"systemctl show --property MainPID --value steersman-{service}"))

    def kill_process(self, host: str, service: str) -> None:
        before = eventually(lambda: self.pid(host, service), f"{service} runs")
        self.on(host, f"kill -KILL {before}")
        eventually(lambda: self.pid(host, service) not in (0, before), f"systemd restarts {service}")


@contextmanager
def installed(directory: Path) -> Iterator[Lab]:
    cluster = Installed(directory)
    with cluster.client:
        yield cluster
        eventually(lambda: not cluster.pods("") and not cluster.containers(HOSTNAME), "no container is left")
