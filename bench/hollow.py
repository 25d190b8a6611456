"""Simulates many nodes without containers in one process, like the hollow nodes of Kubernetes' kubemark.

Each node uses the real agent's session code (`steersman_node.controlplane.session`). Its pods are those of every
simulation (`steersman_control.simulation.pods`). This shows how the control plane copes with many nodes: how late it acknowledges
heartbeats, and whether it loses sessions.
"""

from __future__ import annotations

import asyncio
import gc
import json
import math
import sys
from collections.abc import Sequence
from dataclasses import fields
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import grpc
import grpc.aio
import msgspec

from bench.hollowsession import HollowSession, Record
from steersman.clock import Clock, Entropy, SystemClock, SystemEntropy
from steersman.document import Document
from steersman.transport import PATIENT_OPTIONS
from steersman.types import Pod
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_common.kubelet.events import EventRecorder
from steersman_common.process.eventloop import EventLoop
from steersman_common.process.limits import allow_all_open_files
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.ca.files import PkiFolder
from steersman_control.simulation.pods.host import Host, Step
from steersman_control.simulation.pods.pod import SimulatedPod, record_events
from steersman_node.controlplane.credentials import new_key
from steersman_node.controlplane.session import Lease
from steersman_node.host.isolation import keep_running

START_S: Final = 0.2  # the simulated startup time of a pod
POLL_S: Final = 0.25
NODE_IP: Final = "127.0.0.1"
BRIEF_STATUS: Final = ("phase", "qosClass", "startTime", "podIP", "podIPs")
BRIEF_CONDITION: Final = ("type", "status", "lastTransitionTime")
AMOUNTS: Final = {"cpu": "32", "memory": "256Gi", "pods": "250", "ephemeral-storage": "500Gi"}


async def _sleep(seconds: float) -> None:
    """Sleep for at least POLL_S. Hundreds of agents that poll fifty times a second would saturate the process."""
    await asyncio.sleep(max(seconds, POLL_S))


class HollowNode:
    """A simulated node. `run` keeps its session open until cancelled."""

    host_type = Host

    def __init__(
        self,
        name: str,
        members: Sequence[str],
        authority: CertificateAuthority,
        record: Record,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        self.name = name
        self.connected = False
        self._record = record
        key, request = new_key(name)
        trust = grpc.ssl_channel_credentials(authority.certificate_pem, key, authority.sign_node(request, name))
        null_metric = SimpleNamespace(set=lambda _: None, inc=lambda: None)
        metrics: Any = SimpleNamespace(session=null_metric, sessions=null_metric, heartbeat=record)
        self.control = HollowSession(
            members,
            lambda address: grpc.aio.secure_channel(address, trust, options=PATIENT_OPTIONS),
            Lease(0.0, -1e9),
            metrics,
            clock,
            entropy,
            _sleep,
            save_members=lambda _: None,
        )
        self.control.record = record
        self._host = self.host_type(clock)
        self._pods: dict[str, tuple[Pod, int]] = {}
        self._simulated: dict[str, SimulatedPod] = {}
        self._sequence = 0

    async def run(self) -> None:
        await keep_running(self.name, lambda: self.control.run(self))

    # --- the session's callbacks ---

    def hello(self) -> node_pb2.Hello:
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
        status = {
            "capacity": AMOUNTS,
            "allocatable": AMOUNTS,
            "conditions": [ready],
            "addresses": [{"type": "InternalIP", "address": NODE_IP}],
        }
        document = {"metadata": {"labels": {"kubernetes.io/hostname": self.name, "hollow": "true"}}, "status": status}
        return node_pb2.Hello(node_name=self.name, node_json=msgspec.json.encode(document), agent_version="hollow")

    async def welcomed(self, _welcome: node_pb2.Welcome) -> None:
        self.connected = True
        self.control.dialled()
        self._record.begun += 1
        asyncio.get_running_loop().call_soon(self._report, list(self._pods))  # the session sends nothing before then

    def changes(self, changes: node_pb2.Changes) -> None:
        to_report = []
        for event in changes.events:
            if event.object.kind != "Pod":
                continue
            key = f"{event.object.namespace}/{event.object.name}"
            if event.kind == pb.WatchEvent.DELETED:
                self._pods.pop(key, None)
                self._simulated.pop(key, None)
                continue
            pod = Pod.decode(event.object.json)
            is_new = key not in self._pods or self._pods[key][0].uid != pod.uid
            if is_new:
                self._simulated.pop(key, None)
            if is_new or pod.deleting:
                to_report.append(key)
            self._pods[key] = pod, event.object.revision
        if to_report:
            asyncio.get_running_loop().call_later(START_S, self._report, to_report)

    def _report(self, keys: Sequence[str]) -> None:
        """Advance these pods, and report their statuses."""
        self._sequence += 1
        report = node_pb2.StatusReport(sequence=self._sequence)
        unfinished = []
        for key in keys:
            if key not in self._pods:
                continue
            pod, revision = self._pods[key]
            if key not in self._simulated:
                self._simulated[key] = SimulatedPod(pod, self._host, ip=self.address(pod), host_ip=NODE_IP)
            simulated = self._simulated[key]
            step = simulated.advance(pod, self._host)
            if step.next_at < math.inf:
                unfinished.append(key)
            report.pods.add(
                namespace=pod.namespace,
                name=pod.name,
                uid=pod.uid,
                status_json=msgspec.json.encode(self.details(simulated.status(step), step, report)),
                terminated=pod.deleting and simulated.stopped,
                observed_revision=revision,
            )
        if unfinished:
            asyncio.get_running_loop().call_later(START_S, self._report, unfinished)
        if report.pods:
            self.control.send(node_pb2.AgentMessage(status=report))

    def address(self, _pod: Pod) -> str:
        return NODE_IP

    def details(self, status: Document, _step: Step, _report: node_pb2.StatusReport) -> Document:
        """Return the part of a status that the controllers need."""
        conditions = [
            {field: condition[field] for field in BRIEF_CONDITION}
            for condition in status["conditions"]
            if condition["type"] in ("Ready", "ContainersReady")
        ]
        return {field: status[field] for field in BRIEF_STATUS if field in status} | {"conditions": conditions}

    def status_ack(self, _ack: node_pb2.StatusAck) -> None:
        return

    def open_stream(self, _command: node_pb2.OpenStream, _channel: grpc.aio.Channel) -> asyncio.Task[None]:
        return asyncio.create_task(asyncio.sleep(0))

    def close_stream(self, _stream_id: str) -> None:
        return

    def heartbeat_acked(self) -> None:
        return

    def check_cluster(self, _cluster_uid: str) -> None:
        return

    def image_source(self, _source: node_pb2.ImageSource) -> None:
        return

    def request_query(self, _query: node_pb2.RequestQuery) -> None:
        """A hollow node sends no request counts, so it is never asked."""

    def cpu_thresholds(self, _thresholds: node_pb2.CpuRates) -> None:
        return

    def revoked(self) -> None:
        return

    def disconnected(self) -> None:
        self.connected = False


class _SlowHost(Host):
    start_s = START_S


class DetailedNode(HollowNode):
    """Reports as much as a real agent: a whole status while a pod starts, runs and stops, and its Events."""

    host_type = _SlowHost

    def address(self, pod: Pod) -> str:
        return "10.244.{}.{}".format(*sha256(pod.uid.encode()).digest())

    def details(self, status: Document, step: Step, report: node_pb2.StatusReport) -> Document:
        record_events(step, EventRecorder(self.name, self._host.clock, report.events_json.append))
        return status


async def _watch(record: Record, clock: Clock) -> None:
    """Measure how late this process is scheduled."""
    while True:
        due = clock.monotonic() + POLL_S
        await asyncio.sleep(POLL_S)
        record.late_s = max(record.late_s, clock.monotonic() - due)


async def serve(members: Sequence[str], pki: Path, count: int, at_once: int, detailed: int = 0) -> None:
    """Run `count` nodes until standard input ends. For each input line, print the statistics since the previous line."""
    clock, entropy, record = SystemClock(), SystemEntropy(), Record()
    HollowSession.dialling = asyncio.Semaphore(at_once)
    authority = PkiFolder(pki).authority(clock)
    kind = DetailedNode if detailed else HollowNode
    nodes = [kind(f"hollow-{number}", members, authority, record, clock, entropy) for number in range(count)]
    print("prepared", flush=True)
    tasks = [asyncio.create_task(node.run()) for node in nodes]
    tasks.append(asyncio.create_task(_watch(record, clock)))
    loop = asyncio.get_running_loop()
    try:
        while await loop.run_in_executor(None, sys.stdin.readline):
            connected = sum(node.connected for node in nodes)
            counts = {entry.name: getattr(record, entry.name) for entry in fields(record)} | {"lost": record.lost}
            oldest = min(node.control.lease.acknowledged for node in nodes)  # monotonic time, valid across processes
            print(json.dumps({"connected": connected, "oldest_answer": oldest, **counts}), flush=True)
            record.reset()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


if __name__ == "__main__":
    allow_all_open_files()
    gc.disable()  # GC pauses here would be measured as the leader's latency
    with asyncio.Runner(loop_factory=EventLoop) as runner:
        runner.run(serve(sys.argv[1].split(","), Path(sys.argv[2]), *map(int, sys.argv[3:])))
