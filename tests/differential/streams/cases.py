"""Generates clients that close, runs them on a cluster, and reports what happened inside the container.

Each case has a script as its command, its container's first process, or the server behind its port. The script answers
a first line, stores the rest of its input, writes more output than any pipe holds, and records each step in a file.
"""

from __future__ import annotations

import hashlib
import itertools
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from urllib.parse import urlencode

from steersman_control.api.rest.streams.portforward import TUNNEL
from tests.differential.engine.client import Cluster
from tests.differential.streams.clients import SPDY, ChannelClient, Client, SpdyClient
from tests.support.patience import PATIENCE_S, wait_until

CHANNEL_PROTOCOLS = ("v4.channel.k8s.io", "v4.base64.channel.k8s.io", "channel.k8s.io", "base64.channel.k8s.io")
COMMAND_PROTOCOLS = (
    "v5.channel.k8s.io",
    *CHANNEL_PROTOCOLS,
    f"{SPDY}v4.channel.k8s.io",
    f"{SPDY}v3.channel.k8s.io",
    f"{SPDY}v2.channel.k8s.io",
)
PROTOCOLS = {
    "exec": COMMAND_PROTOCOLS,
    "terminal": COMMAND_PROTOCOLS,
    "attach": COMMAND_PROTOCOLS,
    "portforward": (*CHANNEL_PROTOCOLS[:2], f"{SPDY}portforward.k8s.io", TUNNEL),
}
KINDS = ("exec", "portforward", "exec", "terminal", "exec", "portforward", "attach")  # attach needs a pod for each case
EARLY_STEPS = ("after the request", "after the upgrade")
STEPS = (*EARLY_STEPS, "while it starts", "while it runs", "while it does not read", "inside a message")
MANNERS = ("goodbye", "fin", "reset", "half-close")
SIZES = (0, 16, 400_000, 3_000_000)
LARGEST_BYTES = 20 << 20  # as Base64, this is just below Kubernetes' limit
FIRST_PORT = 10_000
ANSWER = "Z" * 9  # its Base64 contains that of six letters, whatever comes before it
SHARED_POD = "shared"
REPORT = """cd /tmp; for case in case-*; do echo $case $(cat $case/steps) $(md5sum <$case/data); done 2>/dev/null"""


@dataclass(frozen=True)
class Outcome:
    """What the script has seen.

    Attributes:
        delivered: it has stored all input.
        ended: it has seen the end of its input.
        finished: it has written its output, and run to its end.
    """

    started: bool = False
    delivered: bool = False
    ended: bool = False
    finished: bool = False


@dataclass(frozen=True)
class Case:
    number: int
    kind: str
    protocol: str
    step: str
    manner: str
    size: int

    @property
    def name(self) -> str:
        return f"case-{self.number}"

    @property
    def pod(self) -> str:
        return self.name if self.kind == "attach" else SHARED_POD

    @property
    def data(self) -> bytes:
        """Lines of 16 bytes, which a terminal does not change."""
        return b"".join(b"%015d\n" % line for line in range(self.size // 16))

    @property
    def script(self) -> str:
        pause = "sleep 2; " if self.step == "while it does not read" else ""
        store = "cat >data"
        if self.kind == "terminal":
            store = f"head -c {self.size} >data; timeout 3 cat"
        return (
            f"mkdir /tmp/{self.name}; cd /tmp/{self.name}; echo started >>steps; read line; echo {ANSWER}; {pause}"
            f"{store} && echo ended >>steps; head -c 2000000 /dev/zero; echo finished >>steps"
        )

    def broken_promises(self, outcome: Outcome) -> list[str]:
        """Return the facts that are not as Steersman promises."""
        if self.step in EARLY_STEPS and (not outcome.started or self.kind == "attach"):
            return []
        expected = {"started": True, "ended": self.kind != "terminal", "finished": True}
        if self.step not in (*EARLY_STEPS, "inside a message"):
            expected["delivered"] = True
        return [fact for fact, value in expected.items() if getattr(outcome, fact) != value]


def generate(seed: int, count: int) -> list[Case]:
    """Return cases in which each kind goes through all its protocols, steps and manners before it repeats a pair."""
    chance = random.Random(seed)
    closings = {kind: _shuffled(chance, list(itertools.product(STEPS, MANNERS))) for kind in PROTOCOLS}
    protocols = {kind: _shuffled(chance, list(PROTOCOLS[kind])) for kind in PROTOCOLS}
    cases = []
    for number, kind in zip(range(count), itertools.cycle(KINDS)):
        step, manner = next(closings[kind])
        size = LARGEST_BYTES if number % 21 == 0 else chance.choice(SIZES)
        if kind == "terminal":  # it has no end of input, so the script must know how much will arrive
            size = chance.choice(SIZES[:2])
            step = step if step.startswith("while") else "while it runs"
        cases.append(Case(number, kind, next(protocols[kind]), step, manner, size))
    return cases


def _shuffled(chance: random.Random, values: list):
    while True:
        yield from chance.sample(values, len(values))


class Runner:
    """Runs cases in an empty namespace. `image` has busybox."""

    def __init__(self, api: Cluster, namespace: str, image: str, kubectl: str = "kubectl") -> None:
        self._api = api
        self._pods = f"/api/v1/namespaces/{namespace}/pods"
        self._image = image
        self._kubectl = [kubectl, "--kubeconfig", str(api.kubeconfig), "--cache-dir", api.home.name, "-n", namespace]

    def run(self, cases: list[Case]) -> None:
        self._start_pods(cases)
        with ThreadPoolExecutor(6) as pool:
            list(pool.map(self._run_client, cases))

    def outcomes(self, cases: list[Case]) -> dict[Case, Outcome]:
        lines = [line for pod in {case.pod for case in cases} for line in self.shell(pod, REPORT).splitlines()]
        reports = {line.split()[0]: line.split() for line in lines}
        outcomes = {}
        for case in cases:
            words = reports.get(case.name, [])
            digest = hashlib.md5(case.data).hexdigest()
            outcomes[case] = Outcome(*(word in words for word in ("started", digest, "ended", "finished")))
        return outcomes

    def leftovers(self) -> list[str]:
        """Return the scripts that still run in the shared pod."""
        return [line for line in self.shell(SHARED_POD, "ps -o args").splitlines() if line.startswith("sh -c mkdir")]

    def shell(self, pod: str, script: str) -> str:
        command = [*self._kubectl, "exec", pod, "--", "sh", "-c", script]
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=True).stdout

    def _start_pods(self, cases: list[Case]) -> None:
        servers = [case for case in cases if case.kind == "portforward"]
        listeners = [f"nc -l -p {FIRST_PORT + case.number} -e sh -c '{case.script}' & " for case in servers]
        scripts = {SHARED_POD: "".join(listeners) + "true"}
        scripts |= {case.pod: case.script for case in cases if case.kind == "attach"}
        for name, script in scripts.items():
            container = {"name": "main", "image": self._image, "command": ["sh", "-c", f"{script}; sleep 9999"]}
            spec = {"terminationGracePeriodSeconds": 0, "containers": [container | {"stdin": True, "stdinOnce": True}]}
            response = self._api.request("POST", self._pods, {"metadata": {"name": name}, "spec": spec})
            assert response.ok, response.body
        wait_until(lambda: all(pod["status"]["phase"] == "Running" for pod in self._api.items(self._pods)))
        wait_until(lambda: self.shell(SHARED_POD, "netstat -ltn").count("LISTEN") == len(servers))

    def _run_client(self, case: Case) -> None:
        client = self._connect(case)
        try:
            self._send_until_step(client, case)
        except OSError as error:  # the outcome shows what was lost
            print(f"{self._api.kubeconfig}: {case}: {error!r}", file=sys.stderr)
        client.close(case.manner)

    def _send_until_step(self, client: Client, case: Case) -> None:
        if case.step == "after the request":
            return
        client.wait_for_upgrade()
        if case.step == "after the upgrade":
            return
        client.open_streams()
        client.send(client.encode_input(b"") + client.encode_input(b"begin\n"))
        if case.step != "while it starts":
            client.wait_for(client.as_output(ANSWER[:6].encode()))
        message = client.encode_input(case.data)
        client.send(message[: len(message) // 2] if case.step == "inside a message" else message)

    def _connect(self, case: Case) -> Client:
        port = str(FIRST_PORT + case.number)
        tty = case.kind == "terminal"
        if case.kind == "portforward":
            target = f"portforward?ports={port}"
        elif case.kind == "attach":
            target = "attach?stdin=true&stdout=true"
        else:
            query = {"command": ["sh", "-c", case.script], "stdin": 1, "stdout": 1, "tty": int(tty)}
            target = f"exec?{urlencode(query, doseq=True)}"
        target = f"{self._pods}/{case.pod}/{target}"
        if not case.protocol.startswith(SPDY):
            return ChannelClient(self._api, target, case.protocol)
        if case.kind == "portforward":
            return SpdyClient(self._api, target, case.protocol, ["error", "data"], port=port, requestID="0")
        resize = ["resize"] if tty and "v2" not in case.protocol else []
        return SpdyClient(self._api, target, case.protocol, ["error", "stdin", "stdout", *resize])
