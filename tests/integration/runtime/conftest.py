"""A containerd and a registry of our own, with images made on the spot; everything is gone afterwards."""

import contextlib
import os
import secrets
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from steersman.clock import SystemEntropy
from steersman_common.images.hosts import Hosts
from steersman_common.kubelet.resolution import arguments, image_variables
from steersman_common.kubelet.security import Security, with_image_user
from steersman_lab import images
from steersman_node.runtime.images.sources import PullSettings
from steersman_node.runtime.interface import (
    ContainerKey,
    ContainerSpec,
    ExitDelayed,
    Exited,
    Image,
    LogOptions,
    Sandbox,
    SandboxSpec,
)
from steersman_node.runtime.oci.cgroups import Cgroups
from steersman_node.runtime.runtime import ContainerdRuntime
from tests.integration.registries import docker_registry
from tests.support.patience import PATIENCE_S, wait_until


@dataclass
class Containerd:
    """One containerd process with its own root, state and socket."""

    directory: Path
    log: Path  # kept with pytest's own temporary files
    process: subprocess.Popen | None = None

    @property
    def socket(self) -> str:
        return str(self.directory / "containerd.sock")

    def start(self):
        config = self.directory / "config.toml"
        config.write_text(
            f'version = 2\nroot = "{self.directory}/root"\nstate = "{self.directory}/state"\noom_score = 0\n'
            'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", '
            '"io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs", '
            '"io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.aufs"]\n'
            f'[grpc]\naddress = "{self.socket}"\n[ttrpc]\naddress = "{self.socket}.ttrpc"\n'
        )
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(["containerd", "-c", config], stdout=log, stderr=log)
        wait_until(self._answers)

    def _answers(self):
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
            probe.connect(self.socket)
            return True
        return False

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def ctr(self, *arguments, check=True):
        return subprocess.run(
            ["ctr", "-a", self.socket, "-n", "steersman", *arguments], check=check, capture_output=True, text=True
        )

    def layers(self) -> list:
        """The snapshots that containers write to."""
        return [line.split()[0] for line in self.ctr("snapshots", "ls").stdout.splitlines() if "Active" in line]

    def stop(self):
        """Everything that runs in it ends with it."""
        for line in self.ctr("tasks", "ls", "-q", check=False).stdout.split():
            self.ctr("tasks", "rm", "-f", line, check=False)
        self.process.terminate()
        self.process.wait(timeout=PATIENCE_S)
        for pid in self.shims():
            os.kill(pid, signal.SIGKILL)

    def shims(self) -> list:
        """Shims that belong to this very containerd: its socket has a random name that nobody else's has."""
        found = []
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                arguments = path.read_bytes().decode("utf-8", "replace").split("\0")
                if arguments[0].endswith("containerd-shim-runc-v2") and self.socket in arguments:
                    found.append(int(path.parent.name))
        return found


@pytest.fixture(scope="session")
def containerd(tmp_path_factory):
    daemon = Containerd(Path(f"/tmp/st{secrets.token_hex(4)}"), tmp_path_factory.mktemp("containerd") / "log")
    daemon.directory.mkdir()
    daemon.start()
    yield daemon
    daemon.stop()
    for mount in reversed(Path("/proc/self/mounts").read_text().splitlines()):
        target = mount.split()[1]
        if target.startswith(str(daemon.directory)):
            subprocess.run(["umount", "-l", target], check=False)
    shutil.rmtree(daemon.directory)


@pytest.fixture(scope="session")
def registry(tmp_path_factory):
    """A registry on the loopback that holds `library/busybox:latest`; its URL."""
    with docker_registry(tmp_path_factory.mktemp("registry")) as url:
        images.push(images.busybox_image(), url, "library/busybox", "latest")
        yield url


@dataclass
class Bench:
    """A runtime, and the short ways to use it that most tests want."""

    runtime: ContainerdRuntime
    directory: Path
    cgroup: str
    make: Callable
    entropy: SystemEntropy = field(default_factory=SystemEntropy)
    sandboxes: list = field(default_factory=list)

    async def image(self, name="busybox") -> Image:
        return await self.runtime.image(name) or await self.runtime.pull(name)

    async def sandbox(self, **settings) -> Sandbox:
        sandbox = await self.runtime.create_sandbox(SandboxSpec(self.entropy.uid(), "pod-1", **settings))
        self.sandboxes.append(sandbox.pod_uid)
        return sandbox

    async def spec(self, *argv, sandbox=None, container="main", attempt=0, image=None, **settings) -> ContainerSpec:
        sandbox = sandbox or await self.sandbox()
        key = ContainerKey(sandbox.pod_uid, "default", "pod-1", container, attempt)
        image = image or await self.image()
        settings["env"] = (*image_variables(image).items(), *settings.get("env", ()))
        settings["security"] = with_image_user(settings.get("security", Security()), image.user)
        settings.setdefault("working_dir", image.working_dir or "/")
        return ContainerSpec(
            key=key,
            image=image,
            sandbox=sandbox,
            hostname="pod-1",
            log_path=str(self.directory / "logs" / sandbox.pod_uid / container / f"{attempt}.log"),
            argv=arguments(image, argv, ()),
            **settings,
        )

    async def run(self, *argv, **settings):
        return await self.runtime.start_container(await self.spec(*argv, **settings))

    async def text(self, container, stream=None, **options) -> str:
        chunks = self.runtime.logs(container.log_path, LogOptions(stream=stream, **options))
        return b"".join([chunk async for chunk in chunks]).decode()

    def events(self):
        """The runtime's events from now on, except those that only a slow machine causes."""
        return (event async for event in self.runtime.events() if not isinstance(event, ExitDelayed))

    async def ended(self, *argv, **settings):
        """Run to the end."""
        events = self.runtime.events()
        container = await self.run(*argv, **settings)
        async for event in events:
            if isinstance(event, Exited) and event.container.id == container.id:
                return event.container
        raise AssertionError

    async def output_of(self, *argv, **settings) -> str:
        """Run to the end; standard output and error together."""
        return await self.text(await self.ended(*argv, **settings))

    async def printed(self, container, text):
        """Wait until a container has printed something."""
        async for chunk in self.runtime.logs(container.log_path, LogOptions(follow=True)):
            if text in chunk.decode():
                return
        raise AssertionError(f"{text!r} was not printed")

    async def again(self, **settings) -> "Bench":
        """Another runtime on the same directories, as after a restart of the agent; `settings` are PullSettings."""
        await self.runtime.close()
        self.runtime = self.make(**settings)
        return self


@pytest.fixture
async def bench(containerd, registry):
    directory = containerd.directory / secrets.token_hex(4)
    directory.mkdir()
    cgroup = f"st{secrets.token_hex(4)}"

    def make(**settings):
        settings.setdefault("hosts", Hosts(mirrors={"docker.io": [registry], "registry.test": [registry]}))
        return ContainerdRuntime(containerd.socket, directory, cgroup_parent=cgroup, pulls=PullSettings(**settings))

    runtime = make()
    await runtime.start()
    bench = Bench(runtime, directory, cgroup, make)
    try:
        yield bench
    finally:
        try:
            for container in await bench.runtime.containers():
                await bench.runtime.remove(container.id)
            for pod_uid in bench.sandboxes:
                await bench.runtime.remove_sandbox(pod_uid)
                await bench.runtime.remove_layers(pod_uid)
        finally:
            await bench.runtime.close()
            Cgroups().remove(cgroup)
