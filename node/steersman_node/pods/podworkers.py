"""Keeps one worker for each pod that is assigned to the node.

An error with one pod is recorded in that pod's events and retried. It does not affect other pods. A worker that fails
unexpectedly is replaced. The new worker adopts the pod as it would after an agent restart, so the containers keep
running.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any

import msgspec

from steersman.types.core import Pod
from steersman_common.kubelet import backoff
from steersman_common.kubelet.phase import has_finished
from steersman_common.kubelet.state import PodLocal
from steersman_common.kubelet.status import record_transitions
from steersman_common.pods import failover, oomkills
from steersman_common.pods.references import claim_name
from steersman_node.controlplane import fencing
from steersman_node.controlplane.reporter import Observation, Reporter
from steersman_node.host.isolation import FIRST_PAUSE_S
from steersman_node.keptlogs.store import KeptLogs
from steersman_node.pods import remains
from steersman_node.pods.checkpoint import PodRecord
from steersman_node.pods.context import Stopping
from steersman_node.pods.host import PodHost
from steersman_node.pods.worker import PodWorker
from steersman_node.runtime.background import BackgroundTasks
from steersman_node.runtime.interface import ContainerKey
from steersman_node.state.assignments import Action, Difference, Kill, ReportGone, Start, Update, plan
from steersman_node.state.persistentvolumes import PersistentVolume

log = logging.getLogger(__name__)


class PodWorkers(Mapping[str, PodWorker]):
    """The node's pod workers, by pod UID."""

    def __init__(self, host: PodHost, reporter: Reporter, kept_logs: KeptLogs) -> None:
        self._kept_logs = kept_logs
        self._host = host
        self._reporter = reporter
        self._workers: dict[str, PodWorker] = {}
        self._gone: dict[str, Observation] = {}  # terminating pods that have no worker or resources on this node
        self._waiting: set[str] = set()  # UIDs of pods that wait for an older pod with the same name
        self.leaving: set[str] = set()  # UIDs of pods without a worker whose checkpoints still lead to their logs
        self._tasks = BackgroundTasks()

    def __getitem__(self, uid: str) -> PodWorker:
        return self._workers[uid]

    def __iter__(self) -> Any:
        return iter(self._workers)

    def __len__(self) -> int:
        return len(self._workers)

    def snapshot(self) -> list[PodWorker]:
        """Return a copy of the list of workers. Other threads may call this."""
        return list(self._workers.values())

    def unfinished(self) -> list[PodWorker]:
        """Return the workers whose pods run or may still run a container."""
        return [
            worker
            for worker in self._workers.values()
            if not (worker.torn_down or has_finished(worker.pod, worker.local))
        ]

    async def close(self) -> None:
        """Cancel the workers, and leave their pods running."""
        for worker in self._workers.values():
            worker.abandon()
        await self._tasks.cancel()

    # --- acting on assignments ---

    def adopt(self, records: Mapping[str, PodRecord]) -> None:
        """Start workers for the pods that the previous agent process checkpointed."""
        for uid, record in records.items():
            document = bytes(record.document)
            try:
                pod = self._host.assignments.seed(document)
                with suppress(OSError):  # agents up to version 0.7.0 saved a change without its transition times
                    record_transitions(pod, record.local, self._host.checkpoint.saved_at(uid))
                self._start_worker(PodWorker(self._host, pod, document, record.local))
            except Exception:
                log.exception(
                    "cannot adopt pod %s from its checkpoint, waiting for the control plane to send it again", uid
                )

    def follow(self, changed: Collection[str] | None = None) -> None:
        """Start, update and stop workers to match the assignments. `changed` has the keys to update, by default all."""
        assignments = self._host.assignments
        needs_retry = False
        for action in plan(assignments.pods, self._workers, synced=assignments.synced, changed=changed):
            try:
                self._execute(action)
            except Exception as error:
                needs_retry = True
                self._record_failure(self._workers[action.uid].pod if isinstance(action, Kill) else action.pod, error)
        if self._waiting or self._gone:
            assigned = {pod.uid for pod in assignments.pods.values()}
            self._waiting &= assigned
            for uid in self._gone.keys() - assigned:
                del self._gone[uid]
                self._reporter.forget(uid)
        if needs_retry:
            self._retry_later(self.follow)

    def kill_all(self, reason: str) -> None:
        """Stop every pod, as if none were assigned to this node any more."""
        self._host.assignments.pods.clear()
        self._host.assignments.documents.clear()
        for uid, worker in list(self._workers.items()):
            worker.stop(0.0, force=True)
            self._execute(Kill(uid, reason))

    def _execute(self, action: Action) -> None:
        documents = self._host.assignments.documents
        match action:
            case Start(pod=pod):
                if not self._waits_for_same_name(pod):
                    self._start_worker(PodWorker(self._host, pod, documents[pod.key]))
            case Update(pod=pod):
                worker = self._workers[pod.uid]
                if remains.record_origin(pod, worker.local, self._host.assignments):
                    worker.save()
                if worker.desired is not pod:
                    worker.update(pod, documents[pod.key])
                    if failover.is_marked_unknown(pod):
                        self._reporter.repeat(pod.uid)
            case Kill(uid=uid, reason=reason):
                worker = self._workers[uid]
                if not worker.torn_down:
                    log.info("stopping pod %s: %s", worker.pod.key, reason)
                worker.stop(0.0)
                self._forget_if_gone(worker)
            case ReportGone(pod=pod):
                status = msgspec.json.encode(msgspec.json.decode(documents[pod.key]).get("status", {}))
                self._gone[pod.uid] = Observation(pod.namespace, pod.name, pod.uid, status, True, pod.metadata.revision)
                self._reporter.changed(pod.uid, True)

    def _waits_for_same_name(self, pod: Pod) -> bool:
        """Return whether an older pod with the same name is still stopping, as after a forced deletion.

        The two pods must never run at the same time.
        """
        waits = any(worker.pod.key == pod.key and not worker.torn_down for worker in self._workers.values())
        if waits and pod.uid not in self._waiting:
            log.info("pod %s is waiting for the previous pod with the same name to stop", pod.key)
        (self._waiting.add if waits else self._waiting.discard)(pod.uid)
        return waits

    def surroundings_changed(self, difference: Difference) -> None:
        """Notify the workers whose pods refer to a changed object."""
        for pod in self._host.assignments.naming(difference):
            worker = self._workers.get(pod.uid)
            if worker is not None:
                worker.surroundings_changed()

    def refresh_volumes(self, uid: str) -> None:
        """Refresh a pod's volumes, if the pod is still on this node."""
        if uid in self._workers:
            self._workers[uid].surroundings_changed()

    def restart_users(self, volume: PersistentVolume) -> None:
        """Restart the containers that mount a volume, regardless of their pods' restart policy."""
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
        """Stop the pods whose fencing deadline has passed, and return the next deadline."""
        live = {
            uid: worker.pod
            for uid, worker in self._workers.items()
            if not worker.torn_down and not (worker.local.stop is not None and worker.local.stop.is_forced)
        }
        for due in fencing.fence(live, terms, self._host.clock.monotonic()):
            log.warning("pod %s is fenced: %s", live.pop(due.uid).key, due.reason)
            self._host.metrics.fenced.inc()
            self._workers[due.uid].end("NodeLost", f"The node stopped the pod: {due.reason}", 0.0, force=True)
            self._host.runtime.kill_pod(due.uid)  # the worker may be waiting for the disk
        return fencing.next_deadline(live.values(), terms)

    # --- one worker ---

    def _start_worker(self, worker: PodWorker) -> None:
        self._workers[worker.pod.uid] = worker
        if worker.pod.deleting:
            worker.update(worker.desired, worker.document)
        self._tasks.spawn(self._run(worker), name=f"pod {worker.pod.key}")

    async def _run(self, worker: PodWorker) -> None:
        """Run a pod's worker until the pod is torn down. A worker that fails is replaced."""
        failures = 0
        while True:
            try:
                await worker.run()
            except Exception as error:
                failures += 1
                worker.abandon()
                self._record_failure(worker.pod, error)
            else:
                self._forget_if_gone(worker)
                if self._waiting:
                    self.follow()
                return
            waiting = self._host.sleep(backoff.setup_delay(failures))
            with suppress(Stopping):  # only the next worker can stop the containers
                await (waiting if worker.stopping else worker.unless_stopping(waiting))
            failed_worker, worker = worker, PodWorker(self._host, worker.desired, worker.document, worker.local)
            self._workers[worker.pod.uid] = worker
            if failed_worker.torn_down:  # it has dropped the record of the stop, and the pod must not start again
                worker.stop(0.0)

    def _forget_if_gone(self, worker: PodWorker) -> None:
        """Remove a pod's worker and files, and keep the end of its logs, once the pod is torn down and has left the API."""
        uid, assignments = worker.pod.uid, self._host.assignments
        assigned = assignments.pods.get(worker.pod.key)
        if not worker.torn_down or not assignments.synced or (assigned is not None and assigned.uid == uid):
            return
        if self._workers.pop(uid, None) is not None:
            self._reporter.forget(uid)
            self._host.metrics.of_containers.forget(uid, worker.pod.namespace, worker.pod.name)
            self.leaving.add(uid)
            self._tasks.spawn(self._remove_files(worker), name=f"files of pod {worker.pod.key}")

    async def _remove_files(self, worker: PodWorker) -> None:
        node, now = self._host.node, self._host.clock.now()
        try:
            remains.record_origin(worker.pod, worker.local, self._host.assignments)
            await self._kept_logs.keep(*remains.remains(worker.pod, worker.local, node.name, node.logs_root, now))
            await self._host.in_thread(worker.remove_logs)  # first, because only the record leads to the logs
            if worker.pod.uid not in self._workers:
                await self._host.checkpoint.remove(worker.pod.uid)
        except Exception as error:
            log.warning("cannot remove the directory of pod %s, the next cleanup will retry: %s", worker.pod.key, error)
        finally:
            self.leaving.discard(worker.pod.uid)

    def record_oom_kill(self, key: ContainerKey, by_node: bool) -> None:
        """Record that a running container lost a process."""
        if (worker := self.get(key.pod_uid)) is not None:
            message = f"A process of container {key.container} was OOM-killed, and the container is still running"
            if by_node:
                message += f". {oomkills.NODE_OUT_OF_MEMORY}"
            self._host.events.pod(worker.pod, oomkills.PROCESS_EVENT, message, warning=True, container=key.container)

    def _record_failure(self, pod: Pod, error: Exception) -> None:
        log.error("error syncing pod %s, will retry", pod.key, exc_info=error)
        self._host.events.pod(pod, "FailedSync", f"Error syncing pod, will retry: {error!r}", warning=True)

    def _retry_later(self, work: Callable[[], None]) -> None:
        async def wait() -> None:
            await self._host.sleep(FIRST_PAUSE_S)
            work()

        self._tasks.spawn(wait(), name="pod retry")

    # --- queries ---

    def find(self, namespace: str, name: str) -> tuple[Pod, PodLocal] | None:
        """Return an assigned pod and its local state, or None if it has no worker."""
        pod = self._host.assignments.pods.get(f"{namespace}/{name}")
        worker = self._workers.get(pod.uid) if pod is not None else None
        return (worker.pod, worker.local) if worker is not None else None

    def observe(self, uid: str) -> Observation | None:
        """Return the status to report for a pod, or None if there is nothing to report."""
        worker = self._workers.get(uid)
        if worker is None:
            return self._gone.get(uid)
        pod = worker.pod
        try:
            status = msgspec.json.encode(worker.status())
        except Exception as error:
            self._record_failure(pod, error)
            self._retry_later(lambda: self._reporter.changed(uid, False))
            return None
        return Observation(pod.namespace, pod.name, pod.uid, status, worker.terminated, pod.metadata.revision)

    def report_all(self) -> None:
        """Report the status of every pod again, at the start of a session."""
        self._reporter.begin([*self._workers, *self._gone])
