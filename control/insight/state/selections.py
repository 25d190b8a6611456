"""Which Services select which pods, including pods that have no address yet and are therefore in no Endpoints. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, TypedDict

import msgspec

from control.insight.state.families import GAUGE, format_labels
from control.store.interface import KeyValue

NAME: Final = "steersman_service_pod_info"
HELP: Final = "A pod that the Service's selector matches, unless the pod has finished."
FINISHED: Final = ("Succeeded", "Failed")

Object = Mapping[str, Any]


class _Metadata(TypedDict, total=False):
    namespace: str
    name: str
    labels: dict[str, str] | None


class _Spec(TypedDict, total=False):
    selector: dict[str, str] | None


class _Status(TypedDict, total=False):
    phase: str


class _Excerpt(TypedDict, total=False):
    """The fields of a pod or Service that `selections` reads. Decoding only these is several times faster."""

    metadata: _Metadata
    spec: _Spec
    status: _Status


def selections(services: Iterable[Object], pods: Iterable[Object]) -> Iterator[tuple[Object, Object]]:
    """Yield each Service with each unfinished pod that its selector matches."""
    by_label: dict[tuple[str, str, str], list[Object]] = defaultdict(list)
    for pod in pods:
        if pod.get("status", {}).get("phase") not in FINISHED:
            for key, value in (pod["metadata"].get("labels") or {}).items():
                by_label[pod["metadata"]["namespace"], key, value].append(pod)
    for service in services:
        selector = service.get("spec", {}).get("selector") or {}
        candidates = [by_label[service["metadata"]["namespace"], key, value] for key, value in selector.items()]
        for pod in min(candidates, key=len, default=[]):
            if selector.items() <= pod["metadata"]["labels"].items():
                yield service, pod


def family_text(services: Sequence[KeyValue], pods: Sequence[KeyValue]) -> bytes:
    """Render the family's part of the state page. It is empty without samples."""
    lines = []
    for service, pod in selections(_excerpts(services), _excerpts(pods)):
        metadata = service["metadata"]
        labels = {"namespace": metadata["namespace"], "service": metadata["name"], "pod": pod["metadata"]["name"]}
        lines.append(f"{NAME}{{{format_labels(labels)}}} 1\n")
    return f"# HELP {NAME} {HELP}\n# TYPE {NAME} {GAUGE}\n{''.join(lines)}".encode() if lines else b""


def _excerpts(stored: Sequence[KeyValue]) -> Iterator[Object]:
    decoder = msgspec.json.Decoder(_Excerpt)
    for kv in stored:
        with suppress(msgspec.DecodeError):  # a malformed object must not break the whole page
            yield decoder.decode(kv.value)
