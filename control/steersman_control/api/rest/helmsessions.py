"""Groups the writes of one Helm operation into one change, for `helm` and for `steer package`.

Helm sends no session header, but it brackets its writes: it first stores the release with a pending status, and last gives
it its final status. In between, the writes that the same user makes with Helm belong to that operation. If a user runs
several operations at once in one namespace, their writes cannot be told apart and stay separate changes.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, NamedTuple

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.heads import head_of
from steersman_control.api.rest.kubectlsessions import DONE, SESSION_CACHE_SIZE
from steersman_control.insight import helmreleases

MAX_OPERATION_S: Final = 900.0  # an operation that takes longer is assumed to have been killed


class _Operation(NamedTuple):
    record: str  # the name of the Secret or ConfigMap whose write began the operation
    revision: int
    began: float


def is_helm(user_agent: str) -> bool:
    return user_agent.lower().startswith("helm/")


def is_record(document: bytes) -> bool:
    """Return whether a JSON document is the stored revision of a release."""
    return bool(helmreleases.release_of(head_of(document).metadata.name))


class HelmSessions:
    """The operations that are under way, by user, namespace and release."""

    def __init__(self) -> None:
        self._open: OrderedDict[tuple[str, str, str], _Operation] = OrderedDict()

    def joined(self, user: str, namespace: str, options: pb.WriteOptions, now: float) -> pb.WriteOptions:
        """Return a write's options, with the first write of its operation as the cause."""
        operations = [
            (release_namespace, operation.revision)
            for (owner, release_namespace, _), operation in self._open.items()
            if owner == user and now - operation.began < MAX_OPERATION_S
        ]
        candidates = [entry for entry in operations if entry[0] == namespace] or operations
        if len(candidates) != 1:
            return options
        joined = pb.WriteOptions()
        joined.CopyFrom(options)  # the options passed in may be shared
        joined.cause.revision = candidates[0][1]
        return joined

    def note(self, user: str, response: pb.WriteResponse, now: float) -> None:
        """Begin or end an operation, if the written object is a stored Helm release."""
        if response.outcome not in DONE or not is_record(response.object.json):
            return
        metadata = head_of(response.object.json).metadata
        key = (user, metadata.namespace or "", helmreleases.release_of(metadata.name))
        pending = response.outcome != pb.WriteResponse.DELETED and helmreleases.is_pending(metadata.labels or {})
        is_open = key in self._open and self._open[key].record == metadata.name
        if is_open and not pending:
            del self._open[key]
        elif pending and not is_open:
            if len(self._open) >= SESSION_CACHE_SIZE:
                self._open.popitem(last=False)
            self._open[key] = _Operation(metadata.name, response.object.revision or int(metadata.resource_version), now)
