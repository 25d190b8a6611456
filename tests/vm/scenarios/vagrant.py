"""A cluster of virtual machines, from `vagrant up` to `vagrant destroy`.

The image already has the packages and a build of the release, which saves emulated time.

The image has the packages, partitions, GRUB, cloud-init and network configuration of Debian's, and kernel options that
speed up emulation. Vagrant gets a fresh checkout with Windows line endings, and a PATH without Python, Ansible or a
shell. STEERSMAN_CONTROL and STEERSMAN_NODES set the number of machines.
"""

from __future__ import annotations

import json
import os
import re
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

from tests.e2e.raised import STEER, eventually
from tests.vm import box
from tests.vm.cache import ROOT
from tests.vm.workstation import DEBIAN_MIRROR, REGISTRY, Workstation

DRIVER = Workstation
MACHINE = box.preinstalled
PODS_CGROUP = "/sys/fs/cgroup/steersman.slice/steersman-pods.service"
CLOCK_ERROR_S = 3.0
SUSPENDED_S = 30.0
PUSH_IMAGES = f"""
from steersman_lab import images, registry_images
for repository, tag, image in registry_images.catalogue():
    images.push(image, "http://{REGISTRY}", repository, tag)
"""
_wait = partial(eventually, within=600, every=5)


def settings(host: Workstation) -> None:
    """The Vagrantfile is valid, and a wrong setting is reported with its name."""
    host.vagrant("validate")
    assert "nodes must be a number" in host.run("sh", "-c", "! STEERSMAN_NODES=many vagrant validate 2>&1")


def up(host: Workstation, *, is_plain: bool = False) -> None:
    """`vagrant up` creates a working cluster, says how to use it, and leaves a kubeconfig."""
    output = host.vagrant("up", "--provision", "--no-destroy-on-error")  # so that this step can be repeated
    assert f"export KUBECONFIG={host.credentials / 'kubeconfig'}" in output
    assert ("no internet access" in output) != is_plain  # only the plain image knows this workstation's mirror
    monitoring = os.getenv("STEERSMAN_MONITORING") == "true"
    assert ("Grafana is not running on node-1" in output) == monitoring  # it cannot be downloaded here
    assert not (host.checkout / ".venv").exists()
    assert (host.credentials / "pki/admin.key").stat().st_mode & 0o077 == 0
    assert _nodes_ready(host)
    addresses = [
        (node["metadata"]["name"], address["address"])
        for node in json.loads(host.run("kubectl", "get", "nodes", "-ojson"))["items"]
        for address in node["status"]["addresses"]
        if address["type"] == "InternalIP"
    ]
    assert addresses == list(host.machines("node").items()), addresses  # never the address behind the provider's NAT
    host.run(sys.executable, "-Ic", PUSH_IMAGES)


def image(host: Workstation) -> None:
    """The machines have booted Debian 13 with GRUB, cloud-init has succeeded, and the root partition has grown."""
    for name in host.machines():
        assert host.on(name, ". /etc/os-release; echo $VERSION_ID $(hostname)") == f"13 {name}"
        assert host.on(name, "cat /proc/cmdline").startswith("BOOT_IMAGE=")
        assert json.loads(host.on(name, "cat /run/cloud-init/result.json"))["v1"]["errors"] == []
        assert host.on(name, "df --block-size=1G --output=size /").split()[-1] == "20"


def guestbook(host: Workstation) -> None:
    """The guestbook stores an entry and shows it."""
    manifests = ROOT / "examples/guestbook"
    host.run(STEER, "apply", "-f", manifests)
    for name in ("store", "frontend"):
        host.run(STEER, "rollout", "status", f"deploy/{name}", "--timeout=10m")
    sign = f"curl -sS --max-time 60 {_get(host, 'service/frontend')['spec']['clusterIP']}/?entry=hello"
    _wait(lambda: "* hello" in host.on("node-1", sign), "the entry is shown")
    host.run(STEER, "delete", "-f", manifests)  # its probes would slow the later steps


def ssh(host: Workstation) -> None:
    """`vagrant ssh` and `vagrant status` find the machines, and `steer` works on control-1."""
    assert "node-1" in host.vagrant("ssh", "control-1", "--command", "steer get nodes")
    assert host.vagrant("status").count("running (") == len(host.machines())


def provision(host: Workstation) -> None:
    """`vagrant provision` gives the workstation's credentials to a control-1 that has none, and changes no host."""
    authority = (host.credentials / "pki/ca.crt").read_bytes()
    host.on("control-1", "rm -r ~vagrant/.steersman")
    output = host.vagrant("provision")
    assert "Building the wheel" not in output
    assert (host.credentials / "pki/ca.crt").read_bytes() == authority
    for name in host.machines():
        assert re.search(rf"^{name} +: ok=\d+ +changed=0 ", output, re.MULTILINE), name


def offline(host: Workstation) -> None:
    """A machine that cannot reach its Debian mirror is reported."""
    rule = ("INPUT", "-p", "tcp", "--dport", DEBIAN_MIRROR.rpartition(":")[2], "-j", "DROP")
    host.run("iptables", "-I", *rule)
    try:
        assert "control-1 has no internet access" in host.vagrant("provision", "control-1")
    finally:
        host.run("iptables", "-D", *rule)


def network(host: Workstation) -> None:
    """Pods on two machines reach each other, and a Service by address and by name."""
    host.run(STEER, "apply", "-f", Path(__file__).with_suffix(".yaml"))
    pods = _web_pods(host)
    assert len({pod["spec"]["nodeName"] for pod in pods}) == min(2, len(host.machines("node")))
    names = {pod["metadata"]["name"] for pod in pods}
    for pod in pods:
        for other in pods:
            assert _fetch(host, pod, f"{other['status']['podIP']}:8080") == other["metadata"]["name"]
        assert _fetch(host, pod, _get(host, "service/web")["spec"]["clusterIP"]) in names
        assert _fetch(host, pod, "web") in names


def limits(host: Workstation) -> None:
    """cgroup v2 enforces limits, and reports usage and OOM kills."""
    pod = _web_pods(host)[0]
    container = pod["status"]["containerStatuses"][0]["containerID"].partition("://")[2]
    cgroup = f"{PODS_CGROUP}/pod{pod['metadata']['uid']}/{container}"
    values = host.on(pod["spec"]["nodeName"], f"cd {cgroup} && cat memory.max cpu.max && ls -d ../../keeper")
    assert values.split() == [str(64 << 20), "50000", "100000", "../../keeper"], values
    _wait(lambda: _get(host, "pod/glutton")["status"]["phase"] == "Failed", "the glutton is killed")
    ended = _get(host, "pod/glutton")["status"]["containerStatuses"][0]["state"]["terminated"]
    assert (ended["reason"], ended["exitCode"]) == ("OOMKilled", 137), ended
    _wait(lambda: "web-" in host.run(STEER, "top", "pods"), "pods are measured")


def reboot(host: Workstation) -> None:
    """A rebooted machine comes back with its pods."""
    boot_id = partial(host.on, "node-1", "cat /proc/sys/kernel/random/boot_id")
    before = boot_id()
    host.on("node-1", "systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl reboot")
    _wait(lambda: boot_id() != before, "node-1 boots")
    _wait(lambda: _nodes_ready(host), "node-1 is Ready")
    _wait(lambda: all(_fetch(host, pod, "web") for pod in _web_pods(host)), "the Service answers")


def suspend(host: Workstation) -> None:
    """A suspended machine sets its clock when it resumes."""
    assert "Suspending domain" in host.vagrant("suspend", "node-1")  # it also exits with 0 if it does nothing
    time.sleep(SUSPENDED_S)
    host.vagrant("resume", "node-1")

    def is_on_time() -> bool:
        return time.time() - CLOCK_ERROR_S < float(host.on("node-1", "date +%s.%N")) < time.time() + CLOCK_ERROR_S

    _wait(is_on_time, "the clock is right", within=120)
    _wait(lambda: _nodes_ready(host), "node-1 is Ready")


def power_cut(host: Workstation) -> None:
    """The pods of a machine without power move to another node, and the Service answers."""
    assert len(host.machines("node")) > 1, "this step needs two nodes"
    lost = _web_pods(host)[0]["spec"]["nodeName"]
    host.run("virsh", "destroy", f"steersman-vm-{lost}")
    _wait(lambda: not _nodes_ready(host), f"{lost} is NotReady")
    _wait(lambda: all(pod["spec"]["nodeName"] != lost for pod in _web_pods(host)), f"no web server is on {lost}")
    assert all(_fetch(host, pod, "web") for pod in _web_pods(host))


def power_on(host: Workstation) -> None:
    """`vagrant up` starts the machine that lost its power, and its node is Ready again."""
    host.vagrant("up")
    _wait(lambda: _nodes_ready(host), "all nodes are Ready")


def destroy(host: Workstation) -> None:
    """`vagrant destroy` leaves no machine, disk or credential."""
    host.vagrant("destroy", "--force")
    assert not host.run("virsh", "list", "--all", "--name")
    assert "steersman-vm-" not in host.run("virsh", "vol-list", "default")
    assert not list(host.credentials.glob("*"))


STEPS = (
    settings,
    up,
    image,
    guestbook,
    ssh,
    provision,
    offline,
    network,
    limits,
    reboot,
    suspend,
    power_cut,
    power_on,
    destroy,
)


def _get(host: Workstation, *arguments: str) -> Any:
    return json.loads(host.run(STEER, "get", *arguments, "-o", "json"))


def _is_ready(item: dict[str, Any]) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in item["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in item["metadata"]


def _nodes_ready(host: Workstation) -> bool:
    return all(map(_is_ready, _get(host, "nodes")["items"]))


def _web_pods(host: Workstation) -> list[dict[str, Any]]:
    def both() -> list[dict[str, Any]]:
        pods = list(filter(_is_ready, _get(host, "pods", "-l", "app=web")["items"]))
        return pods if len(pods) == 2 else []

    return _wait(both, "two web servers are Ready")


def _fetch(host: Workstation, pod: dict[str, Any], address: str) -> str:
    return host.run(STEER, "exec", pod["metadata"]["name"], "--", "timeout", "60", "wget", "-qO-", f"http://{address}/")
