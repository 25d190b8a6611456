"""The offline lab for Kubernetes' tests, with its images and its snapshot controller."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from ipaddress import IPv4Address, summarize_address_range
from pathlib import Path
from typing import Final, NamedTuple

import yaml

from steersman import config
from steersman.document import Document
from steersman_lab import registry_images
from steersman_lab.topology import REST_PORT, SWITCH_ADDRESS
from tests.check.machine import say
from tests.e2e import labs
from tests.e2e.raised import STEER, Lab, eventually, pod
from tests.peers.upstream import ginkgo, standins
from tests.peers.upstream.debian import Debian
from tests.peers.upstream.specs import Spec

# On the nodes' network, where the tests can reach them. A lab's own pool is on the machine's loopback interface.
LOAD_BALANCERS: Final = "172.29.0.210-172.29.0.250"
CLIENT: Final = "192.0.2.1"  # an address for documentation, which exists only inside the lab
SNAPSHOTS: Final = "snapshots"  # the user's directory with the snapshot controller's manifests and definitions


class Cluster(NamedTuple):
    namespace: str  # the network namespace of the lab's switch
    kubeconfig: Path


def missing_files(programs: Path, specs: Sequence[Spec]) -> list[str]:
    """Return what these specs need from the user's directory, and do not find there."""
    names = ["kubectl", *standins.needed_programs(specs)]
    if "snapshot-controller" in names:
        names.append(SNAPSHOTS)
    return [name for name in names if not (programs / name).exists()]


@contextmanager
def started(programs: Path, specs: Sequence[Spec], directory: Path) -> Iterator[Cluster]:
    """Start a lab for these specs. When it is taken down, its hosts' logs are copied to the directory's `lab`."""
    recipes = standins.needed(specs)
    manifests = _snapshot_manifests(programs) if "snapshot-controller" in recipes else []
    references = ginkgo.list_images(programs)
    references += [_container(manifest)["image"] for manifest in manifests if manifest["kind"] == "Deployment"]
    say("making the stand-in images")
    images = dict(standins.StandIns(programs, Debian(directory / "debian")).build(recipes, references))
    say("starting the lab")
    (directory / "lab").mkdir(exist_ok=True)
    _add_runtime_handler(directory / "bin")
    flags = ("--offline", "--no-images", f"--control-flag=--load-balancer-addresses={LOAD_BALANCERS}")
    with labs.raised("u", 1, 2, directory / "lab", *flags) as lab:
        _reach_load_balancers_from_outside(lab)
        say(f"loading {len(images)} images into the lab {lab.topology.name}")
        registry_images.push_missing(config.load(lab.config, lab.topology.name), images)
        _pull_everywhere(lab, next(reference for reference in images if "e2e-test-images/agnhost:" in reference))
        images.clear()
        if manifests:
            lab.apply(*manifests, namespace="kube-system")
            lab.client.wait_for_rollout("deployments", "snapshot-controller", "kube-system")
        kubeconfig = directory / "lab" / "kubeconfig"
        server = f"https://{lab.topology.controls[0].at(REST_PORT)}"
        kubeconfig.touch(0o600)
        # `lab.steer` would start its preloaded process, which Ctrl-C kills before it can take the lab down.
        kubeconfig.write_bytes(subprocess.check_output([STEER, "kubeconfig", "--server", server], env=lab.environment))
        yield Cluster(lab.topology.switch, kubeconfig)


def _add_runtime_handler(directory: Path) -> None:
    """Specs for RuntimeClasses expect the handler `test-handler`. Agents find it on the PATH that they inherit."""
    directory.mkdir(exist_ok=True)
    handler = directory / "test-handler"
    handler.unlink(missing_ok=True)
    handler.symlink_to(shutil.which("runc") or "/usr/sbin/runc")
    os.environ["PATH"] += f"{os.pathsep}{directory}"


def _reach_load_balancers_from_outside(lab: Lab) -> None:
    """Give the tests another source address. They take any address in the nodes' /16 network for a node's own."""
    topology = lab.topology
    commands = [(topology.switch, f"address add {CLIENT} dev lo")]
    for network in summarize_address_range(*map(IPv4Address, LOAD_BALANCERS.split("-"))):
        commands.append((topology.switch, f"route add {network} dev br0 src {CLIENT}"))
    for node in topology.workers:
        commands.append((topology.namespace(node), f"route add {CLIENT} via {SWITCH_ADDRESS}"))
    for namespace, command in commands:
        subprocess.run(["ip", "-n", namespace, *command.split()], check=True)


def _snapshot_manifests(programs: Path) -> list[Document]:
    files = sorted((programs / SNAPSHOTS).glob("*.yaml"))
    manifests = [manifest for file in files for manifest in yaml.safe_load_all(file.read_text()) if manifest]
    for manifest in manifests:
        if manifest["kind"] == "Deployment":  # one replica needs no leader election, which a busy machine would lose
            manifest["spec"] |= {"replicas": 1, "minReadySeconds": 0}
            _container(manifest)["args"] = []
    return manifests


def _container(deployment: Document) -> Document:
    return deployment["spec"]["template"]["spec"]["containers"][0]


def _pull_everywhere(lab: Lab, agnhost: str) -> None:
    """Many specs allow a pod less time to start than the first pull of this large image takes."""
    container = {"image": agnhost, "command": ["/agnhost", "pause"]}
    lab.apply(*(pod(node, node=node, container=container) for node in lab.nodes))
    lab.wait_ready("default", *lab.nodes)
    for node in lab.nodes:
        lab.client.delete("pods", node, "default")
    eventually(lambda: not lab.pods("default"), "the pods that pulled agnhost are gone")
