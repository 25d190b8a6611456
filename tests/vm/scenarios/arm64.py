"""A cluster of an arm64 control host with 16 KiB pages and an x86-64 node, from an x86-64 workstation.

Both hosts start with the previous release. All steps after `upgrade` test this checkout. The emulated CPU is about 30
times slower than a real one, and its clock runs in real time, so the guest needs a core of its own. Python policies are
left out, because their simulation exceeds its time limit on such a CPU.
"""

from __future__ import annotations

import io
import json
import os
import re
import shlex
import shutil
import tarfile
from pathlib import Path
from typing import Any

from steersman.version import VERSION
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_installer.packing import Release
from steersman_lab import images, registry_images
from steersman_lab.balancer import enter_network
from steersman_lab.images import File
from steersman_lab.topology import Host
from tests.provisioning.plays import RELEASE, build_release
from tests.provisioning.upgrades.archives import ARCHIVE, released
from tests.vm import mirror
from tests.vm.arm64 import disk
from tests.vm.arm64.cluster import ARM, MixedCluster
from tests.vm.guest import wait_for

DRIVER = MixedCluster
TIMEOUT = "--timeout 20m"
STEER = "steer -n mixed"
BOTH_PLATFORMS = "--platform linux/amd64,linux/arm64"
NOTE = "written before the upgrade"
SHARED_BYTES = 1 << 20
BASE_DOCKERFILE = """\
FROM scratch
ARG TARGETARCH
COPY $TARGETARCH/ /
ENV PATH=/bin
"""
APP_DOCKERFILE = """\
FROM --platform=$BUILDPLATFORM mixed-base:v1 AS build
RUN uname -m >/built-on
FROM mixed-base:v1
COPY --from=build /built-on /
"""
COMPOSE_FILE = """\
name: stack
services:
  one: {build: ., platform: linux/arm64, command: [sleep, 1d], stop_grace_period: 1s}
"""


def _previous_archive() -> Path:
    return released(PREVIOUS_RELEASE) / ARCHIVE


def _disk() -> Path:
    return disk.with_release(_previous_archive())


MACHINE = _disk


def install(cluster: MixedCluster) -> None:
    """The previous release creates a cluster on the guest."""
    assert cluster.on(ARM, "uname -m; getconf PAGESIZE").split() == ["aarch64", "16384"]
    release = Release.of_archive(_previous_archive()).for_platform(disk.PLATFORM)
    registry = f"--registry-mirror registry.lab={cluster.site.lab.mirror}"
    init = f"/{disk.RELEASES}/{release.id}/bin/steer cluster init --address {ARM.address} {registry} {TIMEOUT}"
    cluster.on(ARM, f"{init} || {init}")  # some requests of 0.7.0 ignore --timeout
    cluster.workstation(f"{shlex.join(cluster.ssh(ARM.address))} tar --create .steersman | tar --extract")
    config = cluster.home / ".steersman/config.yaml"
    config.write_text(config.read_text().replace("/root/", f"{cluster.home}/"))


def join(cluster: MixedCluster) -> None:
    """The x86-64 host joins as a node."""
    cluster.site.unpack("previous", cluster.x86, archive=_previous_archive())
    token = json.loads(cluster.workstation("steer token create -o json"))["joinToken"]
    cluster.on(cluster.x86, f"echo {token} | /opt/previous/bin/steer cluster join {ARM.address} {TIMEOUT}")
    nodes = {node["metadata"]["name"]: node["status"]["nodeInfo"]["architecture"] for node in _get(cluster, "nodes")}
    assert nodes == {ARM.name: "arm64", cluster.x86.name: "amd64"}


def image(cluster: MixedCluster) -> None:
    """The workstation cross-compiles an image for both CPUs, without an emulator."""
    context = cluster.home / "image"
    shutil.rmtree(context, ignore_errors=True)
    for architecture in ("amd64", "arm64"):
        (context / architecture).mkdir(parents=True)
        with tarfile.open(fileobj=io.BytesIO(images.tar(_root_files(architecture)))) as archive:
            archive.extractall(context / architecture)
    cluster.workstation(f"steer image build -t mixed-base:v1 {BOTH_PLATFORMS} -f - image", stdin=BASE_DOCKERFILE)
    cluster.workstation(f"steer image build -t mixed-app:v1 {BOTH_PLATFORMS} -f - image", stdin=APP_DOCKERFILE)


def application(cluster: MixedCluster) -> None:
    """Each node runs the image for its own CPU, and a pod on the guest writes to a claim."""
    cluster.workstation(f"steer apply -f {Path(__file__).with_suffix('.yaml')}")
    for workload in ("daemonset/web", "deployment/notes"):
        cluster.workstation(f"{STEER} rollout status {workload} {TIMEOUT}")
    assert _in_web(cluster, ARM, "uname -m; cat /built-on").split() == ["aarch64", "x86_64"]
    cluster.workstation(f"{STEER} exec deployment/notes -- sh -c 'echo {NOTE} >/notes/today; sync'")


def upgrade(cluster: MixedCluster) -> None:
    """One archive for x86-64 upgrades both hosts to this checkout, and no container restarts."""
    build_release()
    archive = shutil.copy(RELEASE, cluster.home)  # its conversion is written beside it
    containers = _containers(cluster)
    ssh = shlex.join(cluster.ssh("{address}"))
    wheels = mirror.python_index(disk.PLATFORM.python, architecture=disk.PLATFORM.architecture)
    index = f"PIP_INDEX_URL={wheels.as_uri()}/simple"
    cluster.workstation(f"{index} steer cluster upgrade {archive} --ssh {shlex.quote(ssh)} {TIMEOUT}")
    for host, machine in ((ARM, "aarch64"), (cluster.x86, "x86_64")):
        release = Release.parse(cluster.on(host, "cat /opt/steersman/current/VERSION"))
        assert (release.version, release.platform.architecture) == (VERSION, machine)
    assert all(VERSION in node["status"]["nodeInfo"]["kubeletVersion"] for node in _get(cluster, "nodes"))
    assert _containers(cluster) == containers


def traffic(cluster: MixedCluster) -> None:
    """Pods on both CPUs download a large file from each other, and reach both pods through a Service's name."""
    for source, destination in ((ARM, cluster.x86), (cluster.x86, ARM)):
        address = _web_pod(cluster, destination)["status"]["podIP"]
        _in_web(cluster, source, f"wget -qO- http://{address}:8080/large | cmp - /www/large")
        for machine in ("aarch64", "x86_64"):
            _in_web(cluster, source, f"until wget -qO- http://web.mixed.svc.cluster.local | grep {machine}; do :; done")


def sharing(cluster: MixedCluster) -> None:
    """Each node pulls an image for its own CPU, and the guest gets only the common layer from the other node."""
    data = [File("/data", os.urandom(SHARED_BYTES))]
    variants = [(name, images.build([_root_files(name), data], architecture=name)) for name in ("amd64", "arm64")]
    tag = os.urandom(4).hex()

    def push() -> None:
        enter_network(cluster.site.topology.switch)
        images.push_index(variants, cluster.site.lab.mirror, "shared", tag)

    registry_images.in_thread(push).result()
    before = _bytes_from_peers(cluster, ARM)
    for host, machine in ((cluster.x86, "x86_64"), (ARM, "aarch64")):
        overrides = json.dumps({"spec": {"nodeName": host.name}})
        run = f"steer run shared --image registry.lab/shared:{tag} --overrides '{overrides}' --restart Never --rm --attach"
        assert machine in cluster.workstation(f"{run} --pod-running-timeout 20m -- /bin/uname -m")
    assert SHARED_BYTES <= _bytes_from_peers(cluster, ARM) - before < SHARED_BYTES * 1.1
    assert "ImageSharingFailed" not in cluster.workstation("steer get events")


def confinement(cluster: MixedCluster) -> None:
    """On the guest, seccomp, AppArmor and the memory limit apply to a container."""
    _in_web(cluster, ARM, "grep 'Seccomp:.2' /proc/1/status && ! unshare --user true")
    assert _in_web(cluster, ARM, "cat /proc/1/attr/current").endswith("(enforce)")
    assert int(_in_web(cluster, ARM, "cat /sys/fs/cgroup/memory.max")) == 64 << 20


def ingress(cluster: MixedCluster) -> None:
    """The bundled Envoy serves an Ingress on the guest, whose kernel has 47 address bits."""
    stack = cluster.on(ARM, "grep stack /proc/self/maps").partition("-")[0]
    assert int(stack, 16).bit_length() == 47
    cluster.workstation(
        f"{STEER} create ingress web --rule 'web.test/*=web:80' --dry-run=client -o yaml | {STEER} apply -f -"
    )
    fetch = f"curl -fsS --max-time 60 --noproxy '*' --header 'Host: web.test' http://{ARM.address}/"
    wait_for(lambda: cluster.workstation(fetch, check=False) == "aarch64", "Envoy answers")


def compose(cluster: MixedCluster) -> None:
    """The workstation builds and starts a service for arm64, and the guest's own `steer compose` removes it."""
    (cluster.home / "stack").mkdir(exist_ok=True)
    (cluster.home / "stack/compose.yaml").write_text(COMPOSE_FILE)
    (cluster.home / "stack/Dockerfile").write_text(APP_DOCKERFILE)
    cluster.workstation("cd stack; steer compose up --detach --wait")
    assert cluster.workstation("cd stack; steer compose exec -T one uname -m") == "aarch64"
    cluster.on(ARM, f"mkdir -p stack; cd stack; echo {shlex.quote(COMPOSE_FILE)} >compose.yaml; steer compose down")


def reboot(cluster: MixedCluster) -> None:
    """After a reboot, the previous release's claim has its data and its size, and got no full check."""
    size, mounts = _claim_image(cluster)
    cluster.reboot()
    read = f"{STEER} exec deployment/notes -- cat /notes/today"
    assert wait_for(lambda: cluster.workstation(read, check=False), "the claim's pod runs") == NOTE
    assert _claim_image(cluster) == (size, mounts + 1)  # a full check resets the count


def _root_files(architecture: str) -> list[File]:
    """A root file system with busybox."""
    files = images.busybox_files()
    if architecture == "amd64":
        return files
    program = File("/bin/busybox", (disk.system() / "busybox").read_bytes(), 0o755)
    return [program if file.path == program.path else file for file in files]


def _get(cluster: MixedCluster, resources: str) -> list[dict[str, Any]]:
    cluster.workstation(f"{STEER} get {resources} -o json >listing.json")
    return list(json.loads((cluster.home / "listing.json").read_text())["items"])


def _containers(cluster: MixedCluster) -> set[str]:
    return {status["containerID"] for pod in _get(cluster, "pods") for status in pod["status"]["containerStatuses"]}


def _web_pod(cluster: MixedCluster, host: Host) -> dict[str, Any]:
    (pod,) = _get(cluster, f"pods -l app=web --field-selector spec.nodeName={host.name}")
    return pod


def _in_web(cluster: MixedCluster, host: Host, script: str) -> str:
    name = _web_pod(cluster, host)["metadata"]["name"]
    return cluster.workstation(f"{STEER} exec {name} -- sh -ec {shlex.quote(script)}")


def _bytes_from_peers(cluster: MixedCluster, host: Host) -> float:
    metrics = f"steer get --raw /api/v1/nodes/{host.name}/proxy/metrics"
    return float(cluster.workstation(f"{metrics} | grep ^steersman_image_peer_bytes_total").split()[1])


def _claim_image(cluster: MixedCluster) -> tuple[int, int]:
    """The size of the guest's only disk image, and how often it was mounted since its last full check."""
    path = cluster.on(ARM, "losetup --noheadings --output BACK-FILE")
    report = cluster.on(ARM, f"stat --format 'Size: %s' {path}; dumpe2fs -h {path} | grep 'Mount count'")
    size, mounts = map(int, re.findall(r"\d+", report))
    return size, mounts


STEPS = (install, join, image, application, upgrade, traffic, sharing, confinement, ingress, compose, reboot)
