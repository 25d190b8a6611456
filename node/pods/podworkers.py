"""Keeps one worker for each pod that is assigned to the node.

Whatever goes wrong with one pod is reported in its events and tried again, and affects no other pod. A worker that
fails unexpectedly is replaced by another, which adopts the pod as after a restart of the agent: its containers run on
meanwhile.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from node.controlplane import fencing
from node.controlplane.reporter import Observation, Reporter
from node.host.isolation import FIRST_PAUSE_S
from node.pods import backoff
from node.pods.checkpoint import PodRecord
from node.pods.host import PodHost
from node.pods.state import PodLocal
from node.pods.worker import PodWorker
from node.state.assignments import Action, Difference, Kill, ReportGone, Start, Update, plan
from node.state.persistentvolumes import PersistentVolume
from steersman.references import claim_name
from steersman.types.core import Pod

log = logging.getLogger(__name__)


class PodWorkers(Mapping[str, PodWorker]):
    """The workers by their pods' uids."""

    def __init__(self, host: PodHost, reporter: Reporter) -> None:
        self._host = host
        self._reporter = reporter
        self._workers: dict[str, PodWorker] = {}
        self._gone: dict[str, Observation] = {}  # pods that are to be deleted and of which nothing is here
        self._waiting: set[str] = set()  # the uids of pods whose name another one still has
        self._tasks: set[asyncio.Task[None]] = set()

    def __getitem__(self, uid: str) -> PodWorker:
        return self._workers[uid]

    def __iter__(self) -> Any:
        return iter(self._workers)

    def __len__(self) -> int:
        return len(self._workers)

    def snapshot(self) -> list[PodWorker]:
        """All of them at this moment; other threads may ask, too."""
        return list(self._workers.values())

    async def close(self) -> None:
        """End the workers. Their pods go on."""
        for worker in self._workers.values():
            worker.abandon()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    # --- what to do ---

    def adopt(self, records: Mapping[str, PodRecord]) -> None:
        """Adopt what the previous agent left."""
        for uid, record in records.items():
            document = bytes(record.document)
            try:
                self._begin(PodWorker(self._host, self._host.assignments.seed(document), document, record.local))
            except Exception:
                log.exception(
                    "cannot adopt pod %s from its checkpoint, waiting for the control plane to send it again", uid
                )

    def follow(self) -> None:
        """Start, update and stop workers to match the assignments."""
        assignments = self._host.assignments
        again = False
        for action in plan(assignments.pods, self._workers, synced=assignments.synced):
            try:
                self._carry_out(action)
            except Exception as error:
                again = True
                self._failed(self._workers[action.uid].pod if isinstance(action, Kill) else action.pod, error)
        assigned = {pod.uid for pod in assignments.pods.values()}
        self._waiting &= assigned
        for uid in [uid for uid in self._gone if uid not in assigned]:
            del self._gone[uid]
            self._reporter.forget(uid)
        if again:
            self._later(self.follow)

    def _carry_out(self, action: Action) -> None:
        documents = self._host.assignments.documents
        match action:
            case Start(pod=pod):
                if not self._waits_for_same_name(pod):
                    self._begin(PodWorker(self._host, pod, documents[pod.key]))
            case Update(pod=pod):
                worker = self._workers[pod.uid]
                if worker.desired is not pod:
                    worker.update(pod, documents[pod.key])
            case Kill(uid=uid, reason=reason):
                worker = self._workers[uid]
                if not worker.torn_down:
                    log.info("stopping pod %s: %s", worker.pod.key, reason)
                worker.stop(0.0)
                self._forget_if_gone(worker)
            case ReportGone(pod=pod):
                self._gone[pod.uid] = Observation(
                    pod.namespace, pod.name, pod.uid, pod.status.encode(), True, pod.metadata.revision
                )
                self._reporter.changed(pod.uid, True)

    def _waits_for_same_name(self, pod: Pod) -> bool:
        """Whether a pod of the same name still stops here, as one that was deleted by force: the two must never run together."""
        waits = any(worker.pod.key == pod.key and not worker.torn_down for worker in self._workers.values())
        if waits and pod.uid not in self._waiting:
            log.info("pod %s is waiting for the previous pod with the same name to stop", pod.key)
        (self._waiting.add if waits else self._waiting.discard)(pod.uid)
        return waits

    def surroundings_changed(self, difference: Difference) -> None:
        """Notify the pods that refer to what changed."""
        for pod in self._host.assignments.naming(difference):
            worker = self._workers.get(pod.uid)
            if worker is not None:
                worker.surroundings_changed()

    def refresh_volumes(self, uid: str) -> None:
        """Bring one pod's volumes up to date, if the pod is still here."""
        if uid in self._workers:
            self._workers[uid].surroundings_changed()

    def restart_users(self, volume: PersistentVolume) -> None:
        """Restart the containers that mount a volume, whatever their pods' restart policy."""
        claim = volume.spec.get("claimRef") or {}
        for worker in self._workers.values():
            pod = worker.pod
            if pod.namespace != claim.get("namespace"):
                continue
            names = {source.name for source in pod.spec.volumes if claim_name(pod.name, source) == claim.get("name")}
            for container in (*pod.spec.init_containers, *pod.spec.containers, *pod.spec.ephemeral_containers):
                if any(mount.name in names for mount in container.volume_mounts):
                    worker.renew(container.name, f"Volume {volume.name} became read-only and is being repaired")

    def fence(self, terms: fencing.Terms) -> float:
        """Stop the pods whose fence is due; return when the next one will be."""
        live = {uid: w.pod for uid, w in self._workers.items() if not w.torn_down and w.local.ended is None}
        for due in fencing.fence(live, terms, self._host.clock.monotonic()):
            log.warning("pod %s is fenced: %s", live.pop(due.uid).key, due.reason)
            self._host.metrics.fenced.inc()
            self._workers[due.uid].end("NodeLost", f"The node stopped the pod: {due.reason}", 0.0)
        return fencing.next_deadline(live.values(), terms)

    # --- one worker ---

    def _begin(self, worker: PodWorker) -> None:
        self._workers[worker.pod.uid] = worker
        if worker.pod.deleting:
            worker.update(worker.desired, worker.document)
        task = asyncio.create_task(self._run(worker), name=f"pod {worker.pod.key}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _run(self, worker: PodWorker) -> None:
        """Run a pod's worker until the pod is torn down. A worker that fails is replaced."""
        failures = 0
        while True:
            try:
                await worker.run()
            except Exception as error:
                failures += 1
                worker.abandon()
                self._failed(worker.pod, error)
            else:
                self._forget_if_gone(worker)
                if self._waiting:
                    self.follow()
                return
            await self._host.sleep(backoff.setup_delay(failures))
            before, worker = worker, PodWorker(self._host, worker.desired, worker.document, worker.local)
            self._workers[worker.pod.uid] = worker
            if before.stopping:
                worker.stop(before.grace)

    def _forget_if_gone(self, worker: PodWorker) -> None:
        """Forget a pod that nothing is left of, here or in the API."""
        uid, assignments = worker.pod.uid, self._host.assignments
        assigned = assignments.pods.get(worker.pod.key)
        if not worker.torn_down or not assignments.synced or (assigned is not None and assigned.uid == uid):
            return
        if self._workers.pop(uid, None) is not None:
            self._reporter.forget(uid)
            self._host.metrics.of_containers.forget(uid, worker.pod.namespace, worker.pod.name)
            try:
                self._host.checkpoint.remove(uid)
                worker.remove_logs()
            except Exception as error:
                log.warning(
                    "cannot remove the directory of pod %s, the next cleanup will retry: %s", worker.pod.key, error
                )

    def _failed(self, pod: Pod, error: Exception) -> None:
        log.error("error syncing pod %s, will retry", pod.key, exc_info=error)
        self._host.events.pod(pod, "FailedSync", f"Error syncing pod, will retry: {error!r}", warning=True)

    def _later(self, work: Callable[[], None]) -> None:
        async def wait() -> None:
            await self._host.sleep(FIRST_PAUSE_S)
            work()

        task = asyncio.create_task(wait())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    # --- queries ---

    def find(self, namespace: str, name: str) -> tuple[Pod, PodLocal] | None:
        """An assigned pod that has a worker, and what is known of it."""
        pod = self._host.assignments.pods.get(f"{namespace}/{name}")
        worker = self._workers.get(pod.uid) if pod is not None else None
        return (worker.pod, worker.local) if worker is not None else None

    def observe(self, uid: str) -> Observation | None:
        """A pod's status as it is to be reported now; None: there is nothing to report."""
        worker = self._workers.get(uid)
        if worker is None:
            return self._gone.get(uid)
        pod = worker.pod
        try:
            status = msgspec.json.encode(worker.status())
        except Exception as error:
            self._failed(pod, error)
            self._later(lambda: self._reporter.changed(uid, False))
            return None
        return Observation(pod.namespace, pod.name, pod.uid, status, worker.terminated, pod.metadata.revision)

    def report_all(self) -> None:
        """A session begins: report everything again."""
        self._reporter.begin([*self._workers, *self._gone])
