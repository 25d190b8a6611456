"""A raised lab as the end-to-end tests see it: the real `steer`, the SDK, a shell on every host and in every pod."""

from __future__ import annotations

import json
import os
import shutil
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar
from urllib.request import Request, urlopen

from steersman import ApiError, Client
from steersman.document import Document
from steersman.types import KubeObject, Node, Pod
from steersman_lab import cgroups, faults, hosts
from steersman_lab.drill.applications import BUSYBOX, FRONTEND, deployment, pod, service
from steersman_lab.drill.requests import uptime, visitor
from steersman_lab.topology import GRPC_PORT, Topology
from tests.support.claims import Claim, clear_abandoned, own_name
from tests.support.copies import quick_steer
from tests.support.patience import PATIENCE_S, Backoff
from tests.support.ports import free_ports

# Imported here for the tests.
__all__ = ("BUSYBOX", "FRONTEND", "Document", "deployment", "pod", "service", "uptime", "visitor")

ROOT = Path(__file__).resolve().parents[2]
STEER = Path(sys.executable).with_name("steer")
CONTAINERD_NAMESPACE = "steersman"
GUEST = "STEERSMAN_E2E_GUEST"  # set by python -m tests.vm: the directory of a guest to use instead of a lab
POLL_S = 3.0 if GUEST in os.environ else 0.1  # frequent requests would occupy an emulated CPU
# Commands that need a process of their own: they become another program, or start hosts that outlive them.
NO_COPY = (
    *(("lab", verb) for verb in ("up", "start", "add-host", "exec")),
    *(("cluster", verb) for verb in ("create", "resize", "start")),
)

T = TypeVar("T")
K = TypeVar("K", bound=KubeObject)


def eventually(condition: Callable[[], T], what: str, within: float = PATIENCE_S, every: float = 0.0) -> T:
    """Ask until the answer is true, and return it. What the API refuses meanwhile counts as "not yet".

    `within` is for what is promised in seconds; anything else may take as long as it takes. `every` sets a fixed pause
    between polls.
    """
    deadline = time.monotonic() + within
    backoff = Backoff(POLL_S)
    last: object = None
    while True:
        try:
            last = condition()
            if last:
                return last  # type: ignore[return-value]
        except (ApiError, AssertionError, OSError, subprocess.CalledProcessError) as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {within:g} s: {what}; last answer: {last!r}")
        time.sleep(every or backoff.next_pause())


@dataclass(frozen=True, slots=True)
class Incarnation:
    """Which start of which container: unchanged as long as nothing restarted it."""

    container_id: str
    started_at: str
    restarts: int


def own_topology(kind: str, control: int, nodes: int, store: str = "embedded", *, monitored: bool = False) -> Topology:
    """A lab of this run's own: two runs on one machine do not meet. `kind` is one letter."""
    *ports, prometheus = free_ports(3)
    return Topology(own_name(kind), control, nodes, *ports, store=store, prometheus_port=prometheus if monitored else 0)


class Lab:
    """One lab, its client, and everything that a person at its keyboard could do."""

    def __init__(self, topology: Topology, config: Path) -> None:
        self.topology = topology
        self.config = config
        self.environment = {**os.environ, "STEERSMAN_CONFIG": str(config), "COLUMNS": "200"}
        self.client: Client = None  # type: ignore[assignment] - set by `up`
        self.rest_url = f"https://127.0.0.1:{topology.rest_port}"
        self._claim: Claim | None = None

    # --- its life ---

    def up(self, *flags: str) -> None:
        t = self.topology
        clear_abandoned()
        self._claim = Claim(t.name)
        where = ("--grpc-port", str(t.grpc_port), "--rest-port", str(t.rest_port), "--store", t.store)
        if t.prometheus_port:
            flags = ("--monitoring", "--prometheus-port", str(t.prometheus_port), *flags)
        self.steer(
            *("lab", "up"),
            *("--name", t.name),
            *("--control", str(t.control)),
            *("--nodes", str(t.nodes)),
            *where,
            *flags,
        )
        self.client = Client.connect(t.name, path=self.config)

    def down(self) -> str:
        """Take it down; its hosts' logs are kept beside its configuration, for whoever looks into a failure."""
        if self.client is not None:
            self.client.close()
            self.client = None  # type: ignore[assignment]
        for log in self.topology.directory.glob("hosts/*/log"):
            shutil.copytree(log, self.config.parent / log.parent.name, dirs_exist_ok=True)
        output = self.steer("lab", "down", "--name", self.topology.name)
        if self._claim is not None:
            self._claim.release()
            self._claim = None
        return output

    # --- the command line ---

    def run(self, *arguments: str, stdin: str | bytes = "") -> subprocess.CompletedProcess[str]:
        """`steer ARGUMENTS`, as it ends."""
        data = stdin.encode() if isinstance(stdin, str) else stdin
        apart = arguments[:2] in NO_COPY
        done = subprocess.run(
            [STEER if apart else quick_steer(), *arguments],
            input=data,
            capture_output=True,
            env=self.environment,
            cwd=ROOT,
            timeout=2 * PATIENCE_S,  # so that its own words about what took too long are heard
            check=False,
        )
        return subprocess.CompletedProcess(done.args, done.returncode, done.stdout.decode(), done.stderr.decode())

    def steer(self, *arguments: str, stdin: str = "") -> str:
        """What `steer ARGUMENTS` prints; it must succeed."""
        done = self.run(*arguments, stdin=stdin)
        assert done.returncode == 0, f"steer {' '.join(arguments)}: exit {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def command(self, *arguments: str) -> None:
        """`steer lab VERB …` on this lab."""
        verb, *rest = arguments
        self.steer("lab", verb, "--name", self.topology.name, *rest)

    def apply(self, *documents: Document, namespace: str = "default") -> None:
        for result in self.client.apply(list(documents), namespace=namespace):
            assert result.error is None, result.error

    # --- hosts ---

    def shell_argv(self, host: str, script: str) -> list[str]:
        return hosts.enter_argv(self.topology, self.topology.host(host), ["sh", "-c", script])

    def on(self, host: str, script: str, *, check: bool = True) -> str:
        """What a shell script prints on a host."""
        argv = self.shell_argv(host, script)
        done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=PATIENCE_S)
        assert done.returncode == 0 or not check, f"on {host}: {script!r}: exit {done.returncode}: {done.stderr}"
        return done.stdout

    @property
    def nodes(self) -> list[str]:
        return [host.name for host in self.topology.workers]

    @property
    def members(self) -> list[str]:
        return [host.name for host in self.topology.controls]

    def pid(self, host: str, service: str) -> int:
        """The id of a host's service, 0 while it is down."""
        return hosts.services(self.topology, self.topology.host(host)).get(service, 0)

    def kill_process(self, host: str, service: str) -> None:
        """`kill -9`; returns when the host's first process has started it again."""
        faults.kill_service(self.topology, self.topology.host(host), service)

    def processes(self, host: str) -> dict[int, str]:
        """Id -> command line of everything that runs on a host."""
        found = {}
        for pid in cgroups.processes(f"{self.topology.cgroup}/{host}"):
            try:
                found[pid] = Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
            except OSError:
                continue
        return found

    def containers(self, node: str) -> set[str]:
        """The ids that containerd has on a node, running or not."""
        return set(self.on(node, f"ctr -n {CONTAINERD_NAMESPACE} containers ls -q").split())

    def running(self, node: str) -> set[str]:
        """The ids whose processes run on a node."""
        rows = self.on(node, f"ctr -n {CONTAINERD_NAMESPACE} tasks ls").splitlines()[1:]
        return {row.split()[0] for row in rows if "RUNNING" in row}

    def footprint(self) -> dict[str, Any]:
        """What pods and Services leave on the nodes: containers, links, namespaces, addresses in nft maps."""
        found: dict[str, Any] = {}
        for node in self.nodes:
            links = {link["ifname"] for link in json.loads(self.on(node, "ip -j link"))}
            table = json.loads(self.on(node, "nft -j list table ip steersman"))["nftables"]
            elements = [
                json.dumps(element, sort_keys=True)
                for entry in table
                for kind in ("map", "set")
                for element in entry.get(kind, {}).get("elem", ())
            ]
            chains = sum("chain" in entry for entry in table)
            routes = json.loads(self.on(node, "ip -j route"))  # flagged "linkdown" while the bridge has no pod
            found[node] = {
                "containers": sorted(self.containers(node)),
                "links": sorted(links),
                "nft elements": sorted(elements),
                "nft chains": chains,
                "routes": sorted(json.dumps(route | {"flags": []}, sort_keys=True) for route in routes),
            }
        return found

    # --- the cluster ---

    def leader(self, other_than: str = "") -> str:
        """Who leads, by the word of whichever member a new connection reaches; waits for somebody other if asked."""

        def named_leader() -> str:
            with Client.connect(self.topology.name, path=self.config) as client:
                leader = client.cluster_status(timeout=5.0).leader
            return leader if leader != other_than else ""

        return eventually(named_leader, f"a leader other than {other_than!r}")

    def revision(self) -> int:
        """The last one: what was written raises it."""
        return self.client.cluster_status().revision

    def page(self, path: str, posted: Document | None = None) -> str:
        """What `kubectl get --raw PATH` prints, or `kubectl create --raw PATH` for a document. Raises OSError."""
        pki = self.topology.directory / "pki"
        tls = ssl.create_default_context(cafile=str(pki / "ca.crt"))
        tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
        body = json.dumps(posted).encode() if posted else None
        request = Request(f"{self.rest_url}{path}", body, {"Content-Type": "application/json"})
        with urlopen(request, timeout=30, context=tls) as answer:
            return str(answer.read().decode())

    def healthy(self) -> bool:
        """Every member answers its peers, every node is Ready and reached by who leads now, nobody has a problem to tell.

        A new leader takes a node for alive until its lease would end, but the node counts from its last heartbeat: who kills one
        leader after the other must see that nodes found the one in between.
        """
        status = self.client.cluster_status()
        assert status.leader, "nobody leads"
        ill = [member for member in status.members if not member.reachable or member.problem]
        assert not ill, f"members are not well: {ill}"
        nodes = self.client.list(Node)
        unready = {node.name: node.status.conditions for node in nodes if not node.ready}
        assert not unready, f"nodes are not Ready: {unready}"
        return all(self.page(f"/api/v1/nodes/{node.name}/proxy/healthz") == "ok" for node in nodes)

    def settle(self) -> None:
        eventually(self.healthy, "every member and node is well")

    def pods(self, namespace: str, labels: str = "") -> list[Pod]:
        return list(self.client.list(Pod, namespace, labels=labels).items)

    def ready_pods(self, namespace: str, labels: str = "") -> list[Pod]:
        return [pod for pod in self.pods(namespace, labels) if pod.ready and not pod.deleting]

    def wait(self, kind: type[K], name: str, condition: Callable[[K], bool], namespace: str | None = None) -> K:
        """Follow an object until it is as wanted; every state of it is looked at."""
        try:
            return self.client.wait(kind, name, condition, namespace, timeout=PATIENCE_S)
        except TimeoutError as error:  # its status and events say why, and go with the lab
            error.add_note(self.run("describe", kind.KIND, name, *(("-n", namespace) if namespace else ())).stdout)
            raise

    def wait_ready(self, namespace: str, *names: str) -> list[Pod]:
        return [self.wait(Pod, name, lambda pod: pod.ready, namespace) for name in names]

    def wait_count(self, namespace: str, labels: str, count: int) -> list[Pod]:
        """Wait until exactly `count` pods with these labels are there, all Ready."""

        def all_ready() -> list[Pod]:
            pods = self.pods(namespace, labels)
            ready = [pod for pod in pods if pod.ready and not pod.deleting]
            assert len(ready) == count == len(pods), [
                (pod.name, pod.spec.node_name, pod.status.phase, pod.deleting, pod.status.conditions) for pod in pods
            ]
            return ready

        return eventually(all_ready, f"{count} pods {labels} Ready")

    def in_pod(self, namespace: str, pod: str, script: str) -> str:
        """What a shell script prints in a pod."""
        return self.steer("exec", "-n", namespace, pod, "--", "sh", "-c", script)

    def log(self, namespace: str, pod: str) -> list[str]:
        return self.steer("logs", "-n", namespace, pod).splitlines()

    def incarnations(self, pods: Iterable[Pod]) -> dict[str, Incarnation]:
        """pod/container -> which start of it runs, as the API says now; of pods that are gone, nothing."""
        wanted = {(pod.namespace, pod.uid) for pod in pods}
        found = {}
        for namespace in sorted({namespace for namespace, _ in wanted}):
            for one in self.pods(namespace):
                if (namespace, one.uid) not in wanted:
                    continue
                for status in one.status.container_statuses:
                    assert status.state.running is not None, f"{one.name}/{status.name} does not run: {status.state}"
                    found[f"{one.uid}/{status.name}"] = Incarnation(
                        str(status.container_id), status.state.running.started_at, status.restart_count
                    )
        return found

    def member_config(self, directory: Path) -> Path:
        """A configuration with one cluster for every member, good inside the switch's namespace only."""
        pki = self.topology.directory / "pki"
        clusters = {
            host.name: {
                "members": [f"{host.address}:{GRPC_PORT}"],
                **{
                    key: str(pki / file)
                    for key, file in (("ca", "ca.crt"), ("certificate", "admin.crt"), ("key", "admin.key"))
                },
            }
            for host in self.topology.controls
        }
        path = directory / "members.yaml"
        path.write_text(json.dumps({"current": self.members[0], "clusters": clusters}))
        return path

    def switch_argv(self, *argv: str) -> list[str]:
        """The command line that runs one where the balancer is: from there every member can be reached by its own address."""
        return ["nsenter", f"--net=/run/netns/{self.topology.switch}", "--", *argv]

    def from_switch(self, *argv: str, config: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Run a command there."""
        environment = {**self.environment, **({"STEERSMAN_CONFIG": str(config)} if config else {})}
        return subprocess.run(
            self.switch_argv(*argv),
            capture_output=True,
            text=True,
            check=False,
            env=environment,
            timeout=PATIENCE_S,
            cwd=ROOT,
        )
