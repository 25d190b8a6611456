"""Stops, starts and signals the containers of a pod that stays, as Docker does. Pure.

A client writes a `Request` to a pod with the container option `keep`. The pod's agent carries it out, and then names
its serial number in the condition STOPPED_CONDITION. A stop lasts until the next request, also through a reboot.

A pod can be drained or evicted at any time. So the client also marks the pod's workload, whose controller then creates
no pods.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final

import msgspec

from steersman.types import KubeObject, Pod

REQUEST: Final = "steersman.io/container-request"  # annotation of a pod: a Request, as JSON
# An annotation of a Deployment, DaemonSet or Job, or of a removed one's Service.
STOPPED_WORKLOAD: Final = "steersman.io/stopped"
STOPPED_CONDITION: Final = "steersman.io/Stopped"
# Serves 0.9.0: after a rollback, its agent repeats STOPPED_CONDITION, but drops this reason of PodReadyToStartContainers.
TAKES_REQUESTS: Final = "TakesRequests"
KILL: Final = "SIGKILL"
_REASON_PREFIX: Final = "Request"


class Request(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a pod's regular containers should do. Without `stop` and `signal`, those that do not run are started.

    Attributes:
        serial: higher than that of the pod's previous request.
        stop: no container starts any more. Those that run get `signal`, or else their preStop hook and stop signal.
        grace: replaces the pod's grace period, in seconds.
        signal: a name such as SIGHUP, for the first process of each running container.
    """

    serial: int = 0
    stop: bool = False
    grace: Annotated[int, msgspec.Meta(ge=0, le=2**31)] | None = None
    signal: str | None = None

    @property
    def ends_containers(self) -> bool:
        """Whether no container can survive this request."""
        return self.stop and self.signal in (None, KILL)


_NO_REQUEST: Final = Request()


def request_of(pod: KubeObject) -> Request:
    """Return a pod's latest request. A malformed one counts as none."""
    if REQUEST not in pod.metadata.annotations:
        return _NO_REQUEST
    try:
        return msgspec.json.decode(pod.metadata.annotations[REQUEST], type=Request)
    except msgspec.DecodeError:
        return _NO_REQUEST


def reason_for(serial: int) -> str:
    """Return the reason of STOPPED_CONDITION once a request is carried out."""
    return f"{_REASON_PREFIX}{serial}"


def fulfilled(pod: Pod) -> int:
    """Return the serial number of the last request that a pod's agent has carried out, or 0."""
    condition = pod.condition(STOPPED_CONDITION)
    digits = (condition.reason or "").removeprefix(_REASON_PREFIX) if condition else ""
    return int(digits) if digits.isdecimal() else 0


def takes_requests(pod: Pod) -> bool | None:
    """Whether a pod's agent carries out requests. None until an agent has reported on the pod."""
    condition = pod.condition("PodReadyToStartContainers")
    return None if condition is None else condition.reason == TAKES_REQUESTS


def is_stopped(pod: Pod) -> bool:
    """Whether somebody has stopped a pod's containers. They may still be shutting down."""
    request = request_of(pod)
    if not request.stop or takes_requests(pod) is False:
        return False
    return request.ends_containers or not any(status.state.running for status in pod.status.container_statuses)


def is_workload_stopped(annotations: Mapping[str, str]) -> bool:
    return annotations.get(STOPPED_WORKLOAD) == "true"
