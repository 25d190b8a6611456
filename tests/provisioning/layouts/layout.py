"""Bare hosts on a closed internet, and the test of whether their cluster works."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from steersman.document import Document
from steersman_lab import hosts, images
from steersman_lab.images import File
from steersman_lab.topology import Host
from tests.e2e.raised import eventually, pod, service
from tests.provisioning.bare_host_init import DROPPED_CAPABILITIES
from tests.provisioning.commands import give
from tests.provisioning.layouts.internet import Internet
from tests.provisioning.plays import COMMAND_S, RELEASE, ROOT, Site, build_release

IMAGE = "registry.example/web:v1"  # only the cluster's own registry has it
SIZE = 300_000
SERVER = f"head -c {SIZE} /dev/urandom >/var/www/file; echo serving; exec httpd -f -p 8080 -h /var/www"
FIRST_PORT, FIRST_NODE_PORT = 8000, 30000
CLUSTER_PORTS = (6443, 7443, 7444, 7445, 10250, 10256)
REMEDY_S = 120.0  # a remedy must work within this time
DOWNLOAD_S = 10
SSH_OPTIONS = "-Fnone -oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null -oLogLevel=ERROR"
TOKEN = re.compile(r"steer1-[\w.-]+")


def inside(namespace: str) -> list[str]:
    return ["nsenter", f"--net=/run/netns/{namespace}", "--"]


def unpacked_release(directory: Path) -> Path:
    """Unpack this checkout's release, unless STEERSMAN_UNPACKED_RELEASE names one on the labs' file system."""
    if given := os.environ.get("STEERSMAN_UNPACKED_RELEASE"):
        return Path(given)
    build_release()
    directory.mkdir()
    subprocess.run(["tar", "-xzf", RELEASE, "-C", directory], check=True)
    return directory


class Layout:
    """The hosts, their networks, and a web server on each node.

    Attributes:
        nodes: the hosts that have a web server.
        entrances: the public addresses at which the outside client must reach every web server.
    """

    def __init__(self, site: Site) -> None:
        self.site = site
        self.internet = Internet(site.topology)
        self.hosts = site.topology.hosts
        self.control = self.hosts[0]
        self.nodes: list[Host] = []
        self.entrances: list[str] = []

    def attempt(self, host: Host | None, script: str) -> subprocess.CompletedProcess[str]:
        """Run a script on a host, or with None on the outside client. The result's `stdout` has both streams."""
        done = self._run(host, script)
        _log(host, script, done.stdout)
        assert "Traceback" not in done.stdout
        return done

    def _run(self, host: Host | None, script: str) -> subprocess.CompletedProcess[str]:
        """Enters the host's namespaces, which works wherever it is connected, and is much cheaper than SSH."""
        if host is None:
            ssh = f'ssh() {{ command ssh {SSH_OPTIONS} -i {shlex.quote(str(self.site.lab.key))} "$@"; }}'
            script = f"{ssh}; {script}"
            enter, home, programs = inside(self.internet.client), str(self.site.home), f"{ROOT}/.venv/bin"
        else:
            enter = hosts.enter_argv(self.site.topology, host, ["setpriv", f"--bounding-set={DROPPED_CAPABILITIES}"])
            home, programs = "/root", "/usr/local/bin:/opt/package/bin"
        environment = (f"HOME={home}", f"PATH={programs}:/usr/sbin:/usr/bin", "LANG=C.UTF-8", "COLUMNS=1000")
        argv = [*enter, "env", "-i", *environment, "bash", "-ec", f"cd; {script}"]
        return subprocess.run(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )

    def on(self, host: Host | None, script: str) -> str:
        """The output of a script that must succeed."""
        done = self.attempt(host, script)
        assert done.returncode == 0, f"{script}: {done.stdout}"
        return done.stdout

    def steer(self, command: str) -> str:
        return self.on(self.control, f"steer {command}")

    def get(self, what: str) -> Document:
        done = self._run(self.control, f"steer get {what} -o json")
        assert done.returncode == 0, done.stdout
        return json.loads(done.stdout)

    def token(self) -> str:
        return TOKEN.findall(self.steer("token create"))[0]

    def enable_ufw(self, host: Host) -> None:
        self.on(host, "ufw allow 22/tcp; ufw --force enable")

    def reboot(self, host: Host, public: str) -> None:
        """Cut the power of a host that has a public address, and boot it with that address."""
        topology = self.site.topology
        hosts.wait_empty(f"{topology.cgroup}/{host.name}")
        self.site.lab.boot(host)
        self.internet.unplug(host)
        self.internet.connect_public(host, public)
        has_booted = "test -d /opt/package && systemctl is-active ssh"
        eventually(lambda: hosts.first_process(topology, host) and self.on(host, has_booted), "the boot", every=1)

    def deploy(self, *nodes: Host) -> None:
        """Run a web server on each host, with a Service of the type LoadBalancer and an Ingress."""
        if not self.nodes:
            self.steer(f"image load {give(self.site, self.control, 'web.tar', _image_archive())}")
        objects = [document for host in nodes for document in _web_server(host.name, self.hosts.index(host))]
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}).encode()
        self.steer(f"apply -f {give(self.site, self.control, 'web.json', manifest)}")
        self.steer(f"wait pods --all --for=condition=Ready --timeout={COMMAND_S:.0f}s")
        self.nodes += nodes

    def failed_downloads(self, client: Host, urls: Mapping[str, str]) -> list[str]:
        """Download in the client's pod, and connect to the API. `urls` has wget's arguments under each name."""
        downloads = {name: f"timeout {DOWNLOAD_S} wget -qO- {url}" for name, url in urls.items()}
        downloads["API"] = f"nc -w {DOWNLOAD_S} kubernetes.default 443 -e true && head -c {SIZE} /dev/zero"
        script = f"steer exec {client.name} -- sh -c {shlex.quote(_in_parallel(downloads))}"
        return [f"{client.name} to {name}" for name in self._incomplete(self.control, script, downloads)]

    def _incomplete(self, host: Host | None, script: str, names: Iterable[str]) -> list[str]:
        output = self._run(host, script).stdout
        failed = [name for name in names if f"{name}={SIZE}" not in output.split()]
        _log(host, "download", f"failed: {failed}\n{output}" if failed else "")
        return failed

    def broken_pod_paths(self) -> list[str]:
        """Every pod downloads from every Service, by its name."""
        urls = {
            host.name: f"http://{host.name}.default:{FIRST_PORT + self.hosts.index(host)}/file" for host in self.nodes
        }
        return [path for client in self.nodes for path in self.failed_downloads(client, urls)]

    def broken_entrances(self) -> list[str]:
        """The outside client downloads from every pod, through its Ingress, load balancer and node port."""
        downloads = {}
        for host in self.nodes:
            number = self.hosts.index(host)
            for address in self.entrances:
                for port in (80, FIRST_PORT + number, FIRST_NODE_PORT + number):
                    request = f"-H Host:{host.name}.example {address}:{port}/file"
                    downloads[f"{host.name}@{address}:{port}"] = f"curl -sm {DOWNLOAD_S} {request}"
        return self._incomplete(None, _in_parallel(downloads), downloads)

    def await_working(self, within: float = REMEDY_S) -> None:
        """Wait until DNS, Services, exec, logs, the API's Service, and all entrances from outside work."""

        def works() -> bool:
            broken = self.broken_entrances() or self.broken_pod_paths()
            assert not broken
            return True

        eventually(works, "all downloads succeed", within=within, every=2)
        for host in self.nodes:
            assert "serving" in self.steer(f"logs {host.name}")

    def await_diagnosis(self, host: Host, command: str, *patterns: str) -> str:
        """Repeat a command of `steer` until its output matches all patterns, and return the output."""

        def diagnosis() -> str:
            output = self.attempt(host, f"steer {command}").stdout
            assert all(re.search(pattern, output) for pattern in patterns), output
            return output

        return eventually(diagnosis, f"`steer {command}` gives the cause", within=REMEDY_S, every=5)

    def await_no_alarm(self) -> None:
        """Wait until every node is Ready and reports no problem with the pod network."""

        def is_quiet() -> bool:
            for node in self.get("nodes")["items"]:
                conditions = {condition["type"]: condition for condition in node["status"]["conditions"]}
                assert conditions["Ready"]["status"] == "True", conditions["Ready"]
                problem = conditions.get("PodNetworkProblem", {})
                assert problem.get("status") != "True", problem
            return True

        eventually(is_quiet, "no node reports a problem", within=REMEDY_S, every=3)

    def open_ports(self, address: str, *ports: int) -> list[int]:
        """Those of the TCP ports to which the outside client can connect."""
        probes = (f"timeout 3 bash -c ': </dev/tcp/{address}/{port} && echo {port}' 2>/dev/null &" for port in ports)
        return sorted(map(int, self.on(None, " ".join([*probes, "wait"])).split()))

    def node_address(self, host: Host, kind: str = "InternalIP") -> str:
        addresses = self.get(f"node {host.name}")["status"]["addresses"]
        return next((entry["address"] for entry in addresses if entry["type"] == kind), "")

    def published_addresses(self, kind: str) -> set[str]:
        """The addresses in the status of the control host's Ingress or Service, which external-dns would publish."""
        status = self.get(f"{kind} {self.control.name}")["status"]
        return {entry["ip"] for entry in status["loadBalancer"].get("ingress", ())}

    def is_installed(self, host: Host) -> bool:
        return self.attempt(host, "test -e /etc/systemd/system/steersman-node.service").returncode == 0

    def list_as_public_nodes(self, *addresses: str) -> None:
        """Give the hosts public addresses, also in the inventory, and let all of them run pods."""
        groups = self.site.inventory["all"]["children"]
        for host, address in zip(self.hosts, addresses, strict=True):
            self.internet.connect_public(host, address)
            groups["nodes"]["hosts"][host.name] = {"ansible_host": address, "steersman_address": address}
        groups["control"]["hosts"] = {self.control.name: {}}

    def use_playbooks_credentials(self) -> None:
        """Let `steer` on the control host use the cluster that site.yml has installed."""
        kubeconfig = give(self.site, self.control, "kubeconfig", self.site.steer("kubeconfig").encode())
        self.on(self.control, f"install -D -m 600 {kubeconfig} .steersman/config.yaml")

    def link_release(self, unpacked: Path, release_id: str) -> None:
        """Give each host the package, and the copy that the installer would make of it, as hard links."""
        for host in self.hosts:
            opt = self.site.topology.host_directory(host) / "opt"
            (opt / "steersman/releases").mkdir(parents=True)
            subprocess.run(["cp", "--archive", "--link", unpacked, opt / "steersman/releases" / release_id], check=True)
            (opt / "package").symlink_to(f"steersman/releases/{release_id}")


def _log(host: Host | None, script: str, output: str) -> None:
    print(f"{time.strftime('%X')} {host.name if host else 'outside'}: {script}\n{output}", end="", flush=True)


def _in_parallel(downloads: Mapping[str, str]) -> str:
    """A script that prints each download's name and size."""
    return "".join(f"echo {name}=$({command} | wc -c) & " for name, command in downloads.items()) + "wait"


def _web_server(name: str, number: int) -> list[Document]:
    port = FIRST_PORT + number
    balancer = service(name, port)
    balancer["spec"]["type"] = "LoadBalancer"
    balancer["spec"]["ports"][0]["nodePort"] = FIRST_NODE_PORT + number
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": port}}}}
    ingress = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name},
        "spec": {"rules": [{"host": f"{name}.example", "http": {"paths": [path]}}]},
    }
    return [pod(name, SERVER, node=name, labels={"app": name}, container={"image": IMAGE}), balancer, ingress]


def _image_archive() -> bytes:
    """Busybox in the OCI layout."""
    image = images.busybox_image()
    manifest = {
        "mediaType": image.manifest.media_type,
        "digest": image.digest,
        "size": len(image.manifest.data),
        "annotations": {"io.containerd.image.name": IMAGE},
    }
    blobs = (image.manifest, image.config, *image.layers)
    return images.tar(
        [
            File("/oci-layout", b'{"imageLayoutVersion": "1.0.0"}'),
            File("/index.json", json.dumps({"schemaVersion": 2, "manifests": [manifest]}).encode()),
            *(File(f"/blobs/{blob.digest.replace(':', '/')}", blob.data) for blob in blobs),
        ]
    )
