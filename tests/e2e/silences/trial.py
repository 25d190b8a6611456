"""One trial: put the pods in their places, inject the faults under load, and observe until all has recovered."""

from __future__ import annotations

import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from steersman.types import Node
from tests.e2e.raised import Lab, eventually
from tests.e2e.silences import applications
from tests.e2e.silences.applications import JOB_NAMESPACE, SERVERS
from tests.e2e.silences.injection import injected
from tests.e2e.silences.ledger import Ledger
from tests.e2e.silences.load import under_load, wait_for_services
from tests.e2e.silences.plan import FOLLOWER, LEADER, Fault, Kind
from tests.e2e.silences.verdict import Injection, JobResult, Record

POLL_S: Final = 0.5
QUIET_S: Final = 4.0  # a trial ends no sooner after its last fault and its last failed request


class Trial:
    """After `run`, `record` has the observations, and `unrecovered` says what did not recover, if anything."""

    def __init__(self, lab: Lab, ledger: Ledger, seed: int) -> None:
        self.record = Record(time.time())
        self.roles: dict[str, str] = {}
        self.unrecovered = ""
        self._lab = lab
        self._ledger = ledger
        self._running_jobs = {f"no-retry-{seed}": 0, f"retry-{seed}": 6}  # with their backoff limits
        self._starting_jobs = {f"starting-{seed}": 6}  # its pod is being created when the first fault begins
        self._interrupted = threading.Event()

    def run(self, faults: list[Fault]) -> None:
        self._prepare()
        leader = self._lab.leader()
        follower, healthy_member = (member for member in self._lab.members if member != leader)
        self.roles = {LEADER: leader, FOLLOWER: follower}
        self.record.began = time.time()
        self._ledger.servers_start_slowly = True
        with under_load(self._lab, healthy_member, self._ledger, self.record):
            self._create_jobs(self._starting_jobs)
            with ThreadPoolExecutor() as pool:
                try:
                    self.record.injections = list(pool.map(self._inject, faults))
                finally:
                    self._interrupted.set()
            try:
                self._wait_for_recovery()
            except AssertionError as error:
                self.unrecovered = str(error)
            self.record.ended = time.time()
        self.record.runs = self._ledger.runs(since=self.record.began)

    def _prepare(self) -> None:
        self._ledger.servers_start_slowly = False
        self._ledger.jobs_may_complete = False
        for job in self._lab.client.list("jobs", JOB_NAMESPACE).items:
            self._lab.client.delete("jobs", job["metadata"]["name"], JOB_NAMESPACE, propagation="Background")
        self._create_jobs(self._running_jobs)
        eventually(lambda: self._servers_are_ready() and not self._move_pods(), "the pods are placed", every=POLL_S)
        eventually(lambda: self._running_jobs.keys() <= {run.app for run in self._ledger.runs()}, "the Jobs run")
        wait_for_services(self._lab)

    def _create_jobs(self, backoff_limits: dict[str, int]) -> None:
        jobs = [applications.job(name, limit) for name, limit in backoff_limits.items()]
        self._lab.apply(*jobs, namespace=JOB_NAMESPACE)

    def _move_pods(self) -> bool:
        """Delete the pods that an earlier trial has displaced, and return whether there were any."""
        places = {(server.name, node) for server in SERVERS.values() for node in server.nodes}
        for run in self._ledger.runs():
            if (run.app, run.node) in places:
                places.remove((run.app, run.node))
            elif run.app in SERVERS:
                self._lab.client.delete("pods", run.pod, run.app, grace=1)
        return bool(places)

    def _inject(self, fault: Fault) -> Injection:
        self._interrupted.wait(fault.delay_s)
        began = time.time()
        with injected(self._lab.topology, fault, self.roles):
            if fault.kind is Kind.REBOOT:
                self._ledger.record_power_loss(fault.host, began)
            self._interrupted.wait(fault.seconds)
        return Injection(fault, began, time.time())

    def _wait_for_recovery(self) -> None:
        eventually(self._is_quiet, "requests succeed", every=POLL_S)
        eventually(self._hosts_are_healthy, "all hosts are healthy", every=POLL_S)
        self._ledger.jobs_may_complete = True
        self.record.jobs = eventually(self._job_results, "the Jobs finish", every=POLL_S)
        eventually(lambda: self._servers_are_ready() and self._is_quiet(), "the servers recover", every=POLL_S)

    def _is_quiet(self) -> bool:
        last = max(event.ended for event in (*self.record.injections, *self.record.failed_requests))
        return time.time() > last + QUIET_S

    def _hosts_are_healthy(self) -> bool:
        return self._lab.healthy() and not any(node.spec.taints for node in self._lab.client.list(Node))

    def _servers_are_ready(self) -> bool:
        """Whether the API and the ledger have the same pods, in the desired numbers, and all are ready."""
        pods = [pod for pod in self._lab.pods("") if pod.namespace in SERVERS]
        unready = [pod.name for pod in pods if pod.deleting or not pod.ready]
        assert not unready, f"not ready: {unready}"
        counts = Counter(pod.namespace for pod in pods)
        assert counts == {server.name: len(server.nodes) for server in SERVERS.values()}, counts
        runs = [run for run in self._ledger.runs() if run.app in SERVERS]
        assert sorted(run.pod for run in runs) == sorted(pod.name for pod in pods), f"running: {runs}"
        return all(run.serves_at(time.time()) for run in runs)

    def _job_results(self) -> list[JobResult]:
        results = []
        for name, backoff_limit in (self._running_jobs | self._starting_jobs).items():
            status = self._lab.client.get("jobs", name, JOB_NAMESPACE).get("status", {})
            conditions = {condition["type"] for condition in status.get("conditions", ())}
            assert conditions & {"Complete", "Failed"}, f"{name}: {status}"
            results.append(JobResult(name, backoff_limit, "Complete" in conditions))
        return results
