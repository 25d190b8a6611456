"""Starts a one-node cluster on the benchmarks' isolated host, which has no route to the outside.

Both systems get such a host, so they have the same name, address, paths, registries, containerd and runc.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench.peers.host import BenchError, Host, run, running
from bench.peers.images import registry
from bench.peers.systems.kubernetes import BURST, QPS, Kubernetes
from bench.peers.systems.kubernetes_api import PODS, KubernetesApi
from tests.differential.engine.client import Cluster
from tests.differential.engine.documents import Json
from tests.differential.nodes import cases, images
from tests.support.claims import own_cgroup

SPECS = "/var/lib/specs"  # on the node, with a file for each container ID
# The directory of a bundle has the container's ID as its name. The shim's working directory can be a deleted bundle,
# about which the shell would complain in the container's log.
RUNC_WRAPPER = """\
#!/usr/bin/env -S -C / sh
for argument; do
  [ "$previous" != --bundle ] || cp "$argument/config.json" "{specs}/${{argument##*/}}"
  previous=$argument
done
exec {runc} "$@"
"""
HTPASSWD = "user:$2b$04$4Y6o8y9DURVr3smBdPMpvOFeq2BOJU5thYxn/QrOa0ir08AG7YeP6\n"  # the password is "secret"
PRIVATE_REGISTRY_CONFIG = """\
version: 0.1
log: {{level: error, accesslog: {{disabled: true}}}}
storage: {{filesystem: {{rootdirectory: {storage}}}}}
auth: {{htpasswd: {{realm: test, path: {htpasswd}}}}}
http: {{addr: '{address}', secret: none}}
"""


class Kubelet(Kubernetes):
    """Kubernetes without kube-proxy and DNS, with the features that our agent has, and with its default limits."""

    programs = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "/usr/lib/cni/bridge")
    feature_gates = ("ContainerRestartRules", "ContainerStopSignals", "EnvFiles", "HostnameOverride", "ImageVolume")
    cni_plugins = (*Kubernetes.cni_plugins, {"type": "portmap", "capabilities": {"portMappings": True}})
    kubelet_settings = Kubernetes.kubelet_settings | {
        "kubeReserved": {"memory": "256Mi"},
        "evictionHard": {"memory.available": "50Mi"},
        "podPidsLimit": 16384,
        "eventRecordQPS": QPS,
        "eventBurst": BURST,
        "serializeImagePulls": False,
    }

    def start(self) -> None:
        self.start_control_plane()
        self.start_node()
        self.wait_until_ready()


@dataclass(frozen=True)
class Node:
    """A running cluster, and the host of its only node."""

    api: Cluster
    host: Host

    def create(self, path: str, document: Json) -> None:
        response = self.api.request("POST", path, document)
        if not response.ok:
            raise BenchError(f"POST {path} returned {response.code}: {response.body.get('message')}")

    def has_user_namespaces(self) -> bool:
        [node] = self.api.items("/api/v1/nodes")
        handlers = node["status"].get("runtimeHandlers", ())
        return any(handler.get("features", {}).get("userNamespaces") for handler in handlers)


def wrap_runc(directory: Path) -> None:
    """Put a runc on the PATH that keeps a copy of each OCI spec."""
    wrapper = directory / "bin/runc"
    wrapper.parent.mkdir()
    wrapper.write_text(RUNC_WRAPPER.format(specs=SPECS, runc=shutil.which("runc")))
    wrapper.chmod(0o755)
    os.environ["PATH"] = f"{wrapper.parent}{os.pathsep}{os.environ['PATH']}"


@contextmanager
def started(kind: type[KubernetesApi], directory: Path) -> Iterator[Node]:
    """Run a cluster that has the fixtures and the shared images. This thread uses the host's network meanwhile."""
    storage = directory / "registry"
    with (
        own_cgroup("n") as cgroup,
        running(directory, cgroup) as host,
        host.network(),
        registry(host, storage, large_bytes=0),
    ):
        host.path(SPECS).mkdir()
        _allow_user_namespaces(host)
        images.push_shared()
        _start_private_registry(host, storage)
        host.start("health", sys.executable, "-P", Path(__file__).with_name("health.py"))
        system = kind(host)
        system.start()
        system.disconnect()
        with closing(Cluster(system.kubeconfig)) as api:
            node = Node(api, host)
            for path, documents in cases.fixtures().items():
                for document in documents:
                    node.create(path, document)
            _pull_shared_images(node)
            yield node
        host.check_servers()


def _allow_user_namespaces(host: Host) -> None:
    """Mount a second /proc. A user namespace may mount its own only if one is fully visible, and the host's is not."""
    host.path("/run/whole-proc").mkdir()
    run("nsenter", f"--target={host.first_pid}", "--mount", "--pid", "mount", "-t", "proc", "proc", "/run/whole-proc")


def _start_private_registry(host: Host, storage: Path) -> None:
    htpasswd = host.write("htpasswd", HTPASSWD)
    text = PRIVATE_REGISTRY_CONFIG.format(storage=storage, htpasswd=htpasswd, address=images.PRIVATE_REGISTRY)
    config = host.write("private-registry.yml", text)
    host.start("private-registry", "env", "OTEL_TRACES_EXPORTER=none", "docker-registry", "serve", config)


def _pull_shared_images(node: Node) -> None:
    """Run a pod with every shared image, so that the events of a case do not depend on the cases before it."""
    containers = [
        {"name": tag, "image": images.reference(tag), "command": ["true"]}
        for tag in (*images.CONFIGS, images.VOLUME_TAG)
    ]
    spec = {"restartPolicy": "Never", "securityContext": {"runAsUser": 0}, "containers": containers}
    node.create(PODS, {"metadata": {"name": "images"}, "spec": spec})

    def has_finished() -> bool:
        return node.api.get(f"{PODS}/images").body["status"]["phase"] in ("Succeeded", "Failed")

    node.host.wait_for(has_finished, "the node has pulled the images")
    node.api.request("DELETE", f"{PODS}/images")
