"""A cluster of virtual machines, from `vagrant up` to `vagrant destroy`: run by `scripts/check-vm`, within `tests/vm/host`.

Every step is a promise; its verdict is printed with the seconds it took. Nothing here relies on Vagrant's word alone:
machines are asked by SSH, the cluster by `steer` with the configuration that `vagrant up` left. Times are generous,
because a machine's processor is emulated. Vagrant runs in a checkout like one of Git for Windows, and finds no other
programs than its own and the provider's (`workstation.py`).
"""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

import kubernetes

from lab import images, registry_images
from tests.e2e.raised import ROOT, STEER, eventually
from tests.vm import box, workstation

NETWORK = "192.168.56"
REGISTRY = f"{NETWORK}.1:5000"  # the host's address in the machines' network
MIRROR_PORTS = (8001, 8002)  # of Debian's packages and of the wheels
PODS_CGROUP = "/sys/fs/cgroup/steersman.slice/steersman-pods.service"
SLOW_S = 600.0  # a step that waits for emulated machines
CLOCK_OFF_S = 3.0
ASLEEP_S = 30.0


class Check:
    def __init__(self, control: int, nodes: int, memory: int, image_directory: Path, *, monitoring: bool) -> None:
        self.home = Path.home()
        self.secrets = self.home / ".steersman" / "clusters" / "vm"
        self.controls = {f"control-{number}": f"{NETWORK}.{10 + number}" for number in range(1, control + 1)}
        self.nodes = {f"node-{number}": f"{NETWORK}.{100 + number}" for number in range(1, nodes + 1)}
        self.machines = self.controls | self.nodes
        self.environment = {
            **os.environ,
            "STEERSMAN_CLUSTER": "vm",
            "STEERSMAN_CONTROL": str(control),
            "STEERSMAN_NODES": str(nodes),
            "STEERSMAN_CONTROL_MEMORY": str(memory),
            "STEERSMAN_NODE_MEMORY": str(memory),
            "STEERSMAN_NODE_CPUS": "1",
            "STEERSMAN_NETWORK": f"{NETWORK}.0/24",
            "STEERSMAN_REGISTRY_MIRRORS": f"docker.io=http://{REGISTRY},registry.lab=http://{REGISTRY}",
            "STEERSMAN_IMAGE_DIRECTORY": image_directory.as_uri(),
            "STEERSMAN_MONITORING": str(monitoring),
            "STEERSMAN_ANSIBLE_VARIABLES": json.dumps({"monitoring_grafana_repository": ""}),
            "VAGRANT_CHECKPOINT_DISABLE": "1",
            "PATH": str(workstation.programs(self.home / "bin")),
        }
        self.monitoring = monitoring
        self.checkout = workstation.windows_checkout(self.home / "Projets été" / "steersman")
        self.begun = time.monotonic()

    # --- tools ---

    def vagrant(self, *arguments: str) -> str:
        """Run Vagrant, showing what it says as it says it."""
        command = ["vagrant", *arguments]
        lines = []
        with subprocess.Popen(
            command,
            cwd=self.checkout,
            env=self.environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        ) as process:
            assert process.stdout is not None
            for line in process.stdout:
                lines.append(line)
                if "Progress: " not in line and line.strip():
                    print(f"    {time.monotonic() - self.begun:6.0f}  {line.rstrip()}", flush=True)
        if process.returncode:
            raise AssertionError(f"`{' '.join(command)}` ended with code {process.returncode}")
        return "".join(lines)

    def on(self, machine: str, command: str, within: float = 120.0) -> str:
        """What a shell of root says on a machine."""
        key = self.home / ".vagrant/machines" / machine / "libvirt/private_key"
        options = {
            "StrictHostKeyChecking": "no",
            "UserKnownHostsFile": "/dev/null",
            "LogLevel": "ERROR",
            "ConnectTimeout": "30",
        }
        ssh = ["ssh", "-i", str(key), *(f"-o{name}={value}" for name, value in options.items())]
        answer = subprocess.run(
            [*ssh, f"vagrant@{self.machines[machine]}", "sudo", "sh"],
            input=command,
            text=True,
            capture_output=True,
            timeout=within,
            check=False,
        )
        if answer.returncode:
            raise AssertionError(f"{machine}: `{command}`: {answer.stdout}{answer.stderr}")
        return answer.stdout.strip()

    def steer(self, *arguments: str) -> str:
        command = [str(STEER), "--config", str(self.secrets / "config.yaml"), *arguments]
        answer = subprocess.run(command, text=True, capture_output=True, timeout=SLOW_S, check=False)
        if answer.returncode:
            raise AssertionError(f"`steer {' '.join(arguments)}`: {answer.stdout}{answer.stderr}")
        return answer.stdout.rstrip()

    def show(self, *arguments: str) -> None:
        print(f"$ steer {' '.join(arguments)}\n{self.steer(*arguments)}", flush=True)

    def get(self, *arguments: str) -> Any:
        return json.loads(self.steer("get", *arguments, "-o", "json"))

    def web_pods(self, *, ready: int = 2) -> list[dict[str, Any]]:
        """The web servers that are Ready and not on their way out; exactly so many."""

        def look() -> list[dict[str, Any]]:
            pods = [pod for pod in self.get("pods", "-l", "app=web")["items"] if _ready(pod)]
            return pods if len(pods) == ready else []

        return eventually(look, f"{ready} web servers are Ready", within=SLOW_S, every=3)

    def nodes_ready(self) -> bool:
        return all(_ready(node) for node in self.get("nodes")["items"])

    # --- the promises, in order ---

    def settings(self) -> None:
        """the Vagrantfile is valid, and a wrong setting is reported with its name"""
        self.vagrant("validate")
        wrong = {**self.environment, "STEERSMAN_NODES": "many"}
        answer = subprocess.run(
            ["vagrant", "validate"], cwd=self.checkout, env=wrong, text=True, capture_output=True, check=False
        )
        assert answer.returncode
        assert "nodes must be a number" in answer.stderr, answer.stderr

    def up(self) -> None:
        """`vagrant up` alone ends in a working cluster, says how to use it and leaves a kubeconfig"""
        output = self.vagrant("up")
        assert f"export KUBECONFIG={self.secrets / 'kubeconfig'}" in output
        assert ("Grafana is not running on node-1" in output) == self.monitoring  # it cannot be downloaded here
        assert not (self.checkout / ".venv").exists()
        assert (self.secrets / "pki/admin.key").stat().st_mode & 0o077 == 0
        api = kubernetes.client.CoreV1Api(kubernetes.config.new_client_from_config(str(self.secrets / "kubeconfig")))
        assert {node.metadata.name for node in api.list_node().items} == set(self.nodes)
        self.show("get", "nodes", "-o", "wide")
        found = {node["metadata"]["name"]: node for node in self.get("nodes")["items"]}
        assert set(found) == set(self.nodes)
        assert all(_ready(node) for node in found.values())
        for name, node in found.items():  # never the address behind the provider's NAT
            addresses = [one["address"] for one in node["status"]["addresses"] if one["type"] == "InternalIP"]
            assert addresses == [self.nodes[name]], addresses

    def image(self) -> None:
        """the machines have booted Debian 13 with GRUB, cloud-init has succeeded, and the root partition has grown"""
        for name in self.machines:
            assert self.on(name, ". /etc/os-release; echo $VERSION_ID $(hostname)") == f"13 {name}"
            assert self.on(name, "cat /proc/cmdline").startswith("BOOT_IMAGE=")
            assert json.loads(self.on(name, "cat /run/cloud-init/result.json"))["v1"]["errors"] == []
            assert self.on(name, "df --block-size=1G --output=size /").split()[-1] == "20"

    def guestbook(self) -> None:
        """the guestbook stores an entry and shows it"""
        push_images()
        manifests = str(ROOT / "examples/guestbook")
        self.steer("apply", "-f", manifests)
        for name in ("store", "frontend"):
            self.show("rollout", "status", f"deploy/{name}", f"--timeout={SLOW_S:g}s")
        sign = f"curl -sS --max-time 60 {self.get('service/frontend')['spec']['clusterIP']}/?entry=hello"
        eventually(lambda: "* hello" in self.on("node-1", sign), "the entry is shown", within=SLOW_S, every=3)
        self.steer("delete", "-f", manifests)  # its probes would slow the later steps

    def ssh(self) -> None:
        """`vagrant ssh` and `vagrant status` know the machines that run, and `steer` works on control-1"""
        assert "node-1" in self.vagrant("ssh", "control-1", "--command", "steer get nodes")
        assert self.vagrant("status").count("running (") == len(self.machines)

    def provision(self) -> None:
        """`vagrant provision` gives the workstation's credentials to a control-1 that has none, and changes no host"""
        authority = (self.secrets / "pki/ca.crt").read_bytes()
        self.on("control-1", "rm -r ~vagrant/.steersman")
        output = self.vagrant("provision")
        assert "Building the wheel" not in output
        assert (self.secrets / "pki/ca.crt").read_bytes() == authority
        for name in self.machines:
            assert re.search(rf"^{name} +: ok=\d+ +changed=0 ", output, re.MULTILINE), name

    def kernel(self) -> None:
        """the machines have what this one lacks: control groups of version 2 under systemd, IPVS as a module"""
        first = next(iter(self.nodes))
        assert self.on(first, "stat -fc %T /sys/fs/cgroup; cat /proc/1/comm").split() == ["cgroup2fs", "systemd"]
        self.on(first, "modprobe ip_vs && modprobe ip_vs_rr")
        self.on(first, f"ipvsadm -A -t {self.nodes[first]}:9 -s rr")
        assert "rr" in self.on(first, "ipvsadm -L -n; ipvsadm -C")

    def work(self) -> None:
        """pods on two machines reach each other, and a Service by address and by name"""
        push_images()
        self.steer("apply", "-f", str(ROOT / "tests/vm/web.yaml"))
        pods = self.web_pods()
        self.show("get", "pods", "-o", "wide")
        assert len({pod["spec"]["nodeName"] for pod in pods}) == min(2, len(self.nodes))
        service = self.get("service/web")["spec"]["clusterIP"]
        names = {pod["metadata"]["name"] for pod in pods}
        for pod in pods:
            for other in pods:
                address = f"http://{other['status']['podIP']}:8080/"
                assert self.fetch(pod, address) == other["metadata"]["name"]
            assert self.fetch(pod, f"http://{service}/") in names
            assert self.fetch(pod, "http://web/") in names

    def fetch(self, pod: dict[str, Any], url: str) -> str:
        answer = self.steer("exec", pod["metadata"]["name"], "--", "timeout", "60", "wget", "-q", "-O", "-", url)
        print(f"    {pod['metadata']['name']} on {pod['spec']['nodeName']}: {url} answers {answer}", flush=True)
        return answer.strip()

    def limits(self) -> None:
        """control groups of version 2 hold limits, tell what is used, and why a container was killed"""
        pod = self.web_pods()[0]
        uid, machine = pod["metadata"]["uid"], pod["spec"]["nodeName"]
        container = pod["status"]["containerStatuses"][0]["containerID"].partition("://")[2]
        values = self.on(
            machine, f"cd {PODS_CGROUP}/pod{uid}/{container} && cat memory.max cpu.max && ls -d ../../keeper"
        )
        assert values.split() == [str(64 << 20), "50000", "100000", "../../keeper"], values
        assert self.on(machine, "pgrep -fc '^/usr/bin/containerd-shim'") != "0"

        def glutton() -> dict[str, Any]:
            states = self.get("pod/glutton")["status"].get("containerStatuses", [{}])
            return states[0].get("state", {}).get("terminated", {})

        ended = eventually(glutton, "the glutton has ended", within=SLOW_S, every=3)
        assert (ended["reason"], ended["exitCode"]) == ("OOMKilled", 137), ended
        eventually(lambda: "web-" in self.steer("top", "pods"), "pods are measured", within=SLOW_S, every=5)
        self.show("top", "pods")
        self.show("top", "nodes")

    def reboot(self) -> None:
        """a machine that is rebooted comes back with its pods"""
        name = list(self.nodes)[-1]
        before = self.on(name, "cat /proc/sys/kernel/random/boot_id")
        self.on(name, "systemd-run --on-active=1 systemctl reboot 2>&1")
        eventually(
            lambda: self.on(name, "cat /proc/sys/kernel/random/boot_id") != before, "it boots", within=SLOW_S, every=3
        )
        eventually(self.nodes_ready, "its node is Ready", within=SLOW_S, every=3)
        for pod in self.web_pods():
            assert self.fetch(pod, "http://web/")

    def suspend(self) -> None:
        """a machine that was suspended sets its clock when it wakes"""
        name = list(self.nodes)[-1]
        self.vagrant("suspend", name)
        time.sleep(ASLEEP_S)  # it must miss some time
        self.vagrant("resume", name)
        at_first = self.clock_off(name)
        eventually(lambda: abs(self.clock_off(name)) < CLOCK_OFF_S, "its clock is right", within=120, every=2)
        print(f"    {name} woke {at_first:.0f} s behind, and is {self.clock_off(name):.0f} s off", flush=True)
        eventually(self.nodes_ready, "its node is Ready", within=SLOW_S, every=3)

    def clock_off(self, name: str) -> float:
        begun = time.time()
        there = float(self.on(name, "date +%s.%N"))
        return there - (begun + time.time()) / 2

    def kill(self) -> None:
        """the pods of a machine whose power is cut move to another, and the Service answers"""
        lost = self.web_pods()[0]["spec"]["nodeName"]
        domain = f"steersman-vm-{lost}"
        subprocess.run(["virsh", "--connect", "qemu:///system", "destroy", domain], check=True, capture_output=True)
        begun = time.monotonic()

        def moved() -> bool:
            return all(pod["spec"]["nodeName"] != lost for pod in self.web_pods())

        eventually(lambda: not self.nodes_ready(), f"{lost} is called NotReady", within=SLOW_S, every=1)
        eventually(moved, f"no web server is on {lost}", within=SLOW_S, every=2)
        print(f"    {time.monotonic() - begun:.0f} s after the power cut", flush=True)
        self.show("get", "nodes")
        self.show("get", "pods", "-l", "app=web", "-o", "wide")
        for pod in self.web_pods():
            assert self.fetch(pod, "http://web/")

    def destroy(self) -> None:
        """`vagrant destroy` leaves nothing"""
        self.vagrant("destroy", "--force")
        virsh = ["virsh", "--connect", "qemu:///system"]
        domains = subprocess.run([*virsh, "list", "--all", "--name"], text=True, capture_output=True, check=True)
        disks = subprocess.run([*virsh, "vol-list", "default"], text=True, capture_output=True, check=True)
        assert not domains.stdout.strip(), domains.stdout
        assert "steersman-vm-" not in disks.stdout, disks.stdout
        assert not self.secrets.exists() or not any(self.secrets.iterdir()), list(self.secrets.iterdir())


def _ready(item: dict[str, Any]) -> bool:
    conditions = item.get("status", {}).get("conditions", [])
    ready = any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)
    return ready and "deletionTimestamp" not in item["metadata"]


def push_images() -> None:
    for repository, tag, image in registry_images.catalogue():
        images.push(image, f"http://{REGISTRY}", repository, tag)


def serve_files(directory: Path, port: int) -> subprocess.Popen[bytes]:
    return subprocess.Popen([sys.executable, "-m", "http.server", str(port)], cwd=directory, stderr=subprocess.DEVNULL)


def serve_images(home: Path) -> subprocess.Popen[bytes]:
    """A registry for the machines, which have no other network than this one."""
    settings = home / "registry.yml"
    settings.write_text(
        json.dumps(
            {
                "version": "0.1",
                "log": {"level": "error"},
                "storage": {"filesystem": {"rootdirectory": str(home / "images")}},
                "http": {"addr": ":5000", "secret": "lab"},
            }
        )
    )
    return subprocess.Popen(["docker-registry", "serve", str(settings)], stderr=subprocess.DEVNULL)


STEPS = "settings,up,image,guestbook,ssh,provision,kernel,work,limits,reboot,suspend,kill,destroy"


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--control", type=int, default=1)
    parser.add_argument("--nodes", type=int, default=2)
    parser.add_argument("--memory", type=int, default=1024, help="of each machine, MiB")
    parser.add_argument("--monitoring", action="store_true")
    parser.add_argument("--only", default=STEPS, help="steps with commas between them")
    parser.add_argument("--preinstalled", action="store_true", help="install packages and build before the first boot")
    parser.add_argument("--prepare", action="store_true", help="only fill the cache, which needs the network")
    options = parser.parse_args()
    disk = box.preinstalled() if options.preinstalled else box.plain(*(f"{NETWORK}.1:{port}" for port in MIRROR_PORTS))
    image_directory, mirrors = box.image_directory(disk), box.mirrors()
    if options.prepare:
        return 0
    check = Check(options.control, options.nodes, options.memory, image_directory, monitoring=options.monitoring)
    servers = [serve_images(check.home), *map(serve_files, mirrors, MIRROR_PORTS)]
    passed = failed = 0
    try:
        for name in options.only.split(","):
            step: Callable[[], None] = getattr(check, name)
            begun = time.monotonic()
            print(f"==> {step.__doc__}", flush=True)
            try:
                step()
                passed += 1
                verdict = "ok"
            except (AssertionError, subprocess.SubprocessError, OSError, LookupError) as error:
                failed += 1
                where = traceback.extract_tb(error.__traceback__)[-1]
                verdict = f"FAILED: {str(error) or where.line} ({where.name})"
            print(f"{verdict} ({time.monotonic() - begun:.0f} s): {step.__doc__}", flush=True)
            if failed and name == "up":
                break  # there is nothing to try the rest on
    finally:
        for server in servers:
            server.terminate()
            server.wait()
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
