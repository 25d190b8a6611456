"""Describes the logs that nodes keep of deleted pods. Agents, members and `steer` exchange these structs as JSON."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from steersman.v1.objects_pb2 import KeptLogsRequest
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN

KEPT_DAYS: Final = 7
MAX_LISTED: Final = 100  # pods in one answer: this many that failed, and this many others


class Owner(Struct, frozen=True):
    """A pod's controller, or that controller's own."""

    kind: str
    name: str
    uid: str = ""


class KeptLog(Struct, frozen=True):
    """The end of the log of one container instance.

    Attributes:
        previous: it is the log that `--previous` printed. In a back-off, that is the container's only kept log.
        failed: the instance ended with an error, and not because its pod was stopped.
        size: the bytes that the node stores.
        is_cut: the instance printed more before.
    """

    container: str
    previous: bool = False
    exit_code: int | None = None
    reason: str = ""
    finished_at: str = ""
    failed: bool = False
    size: int = 0
    is_cut: bool = False

    @property
    def ending(self) -> str:
        """How the instance ended, as a predicate."""
        if self.exit_code is None or (self.exit_code and not self.failed):
            return "was stopped"
        reason = f" ({self.reason})" if self.reason not in ("", "Error", "Completed") else ""
        return f"exited with code {self.exit_code}{reason}"


class KeptPod(Struct, frozen=True):
    """A deleted pod whose logs a node keeps.

    Attributes:
        logs: those of the default container first, and each container's last instance before its previous one.
        reason: how the pod failed apart from its exit codes, such as Evicted or NotReady.
    """

    name: str
    uid: str
    node: str
    deleted_at: str
    logs: tuple[KeptLog, ...]
    owners: tuple[Owner, ...] = ()
    reason: str = ""

    @property
    def failed(self) -> bool:
        return bool(self.reason) or any(log.failed for log in self.logs)

    @property
    def ended_at(self) -> str:
        """When the last container ended. A finished pod is often deleted much later."""
        return max(log.finished_at for log in self.logs) or self.deleted_at

    def log(self, container: str = "", *, previous: bool = False) -> KeptLog | None:
        """Choose a log. The default container is one that failed.

        `previous` applies only if there was a restart. It is implied if the last instance was stopped before it printed.
        """
        container = container or (self.failure() or self.logs[0]).container
        logs = [log for log in self.logs if log.container == container]
        if not logs:
            return None
        return logs[-1] if previous or not (logs[0].size or logs[0].failed) else logs[0]

    def failure(self) -> KeptLog | None:
        """Return the log of the first instance that failed, in the order of `logs`."""
        return next((log for log in self.logs if log.failed), None)


class KeptPods(Struct, frozen=True):
    """The result of a search.

    Attributes:
        pods: newest first.
        omitted: how many older pods match too.
        unanswered: for each node that may have more, why it did not answer.
        notes: why nodes that answered may lack logs, as sentences.
    """

    pods: tuple[KeptPod, ...] = ()
    omitted: int = 0
    unanswered: dict[str, str] = {}
    notes: tuple[str, ...] = ()


def search_for(namespace: str, subject: Owner) -> KeptLogsRequest:
    """Return the search for the deleted pods with a pod's name, or for those of a workload."""
    if subject.kind == "Pod":
        return KeptLogsRequest(namespace=namespace, pod=subject.name)
    return KeptLogsRequest(namespace=namespace, owner_kind=subject.kind, owner_name=subject.name, owner_uid=subject.uid)


def newest(pods: Iterable[KeptPod]) -> tuple[KeptPod, ...]:
    """Sort pods for an answer, and limit their number. Many successes do not hide a failure."""
    listed = []
    counts = {True: 0, False: 0}
    for pod in sorted(pods, key=lambda pod: (pod.ended_at, pod.deleted_at, pod.uid), reverse=True):
        counts[pod.failed] += 1
        if counts[pod.failed] <= MAX_LISTED:
            listed.append(pod)
    return tuple(listed)


def last_failed(pods: Sequence[KeptPod]) -> KeptPod | None:
    """Return the first failed pod of an answer. One that only ended with its host comes last: its log has no error."""
    failed = [pod for pod in pods if pod.failed]
    return min(failed, key=lambda pod: not pod.reason and _has_only_lost_logs(pod), default=None)


def _has_only_lost_logs(pod: KeptPod) -> bool:
    return all(log.reason == CONTAINER_STATUS_UNKNOWN for log in pod.logs if log.failed)
