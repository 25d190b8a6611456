"""Faults with a known cause, from the files in known/. Each is installed in a namespace of its own."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

import yaml

from steersman.answers import Answer
from steersman.document import Document
from steersman.types import Pod
from steersman_lab import cluster, images, registry_images
from tests.e2e.diagnoses.cases import HERE
from tests.e2e.diagnoses.shorthand import KINDS, manifest
from tests.e2e.raised import Lab, eventually

RECORDING: Final = HERE / "known" / "common.jsonl"  # written by recording.py
# The header of a program for an IBM mainframe.
FOREIGN_PROGRAM: Final = b"\x7fELF\x02\x02\x01".ljust(16, b"\0") + b"\0\x02\0\x16".ljust(240, b"\0")
BROKEN_FILES: Final = (
    images.File("/app/other-architecture", FOREIGN_PROGRAM, 0o755),
    images.File("/app/windows.sh", b"#!/bin/sh\r\nsleep 9999\r\n", 0o755),
    images.File("/app/plain.sh", b"#!/bin/sh\nsleep 9999\n", 0o644),
    images.File("/app/defaults.conf", b"workers 2\n"),
)


@dataclass(frozen=True)
class Fault:
    """Objects in the form of shorthand.py, and what `steer why` must say about them.

    Attributes:
        cause: a regular expression for the true cause.
        code: its code, if the expression does not determine that.
        ask: the object that the user asks about.
        then: objects that are applied once a pod is ready.
        is_repaired: `steer why --fix` repairs it.
        delete: an object that is deleted at the end.
    """

    name: str
    objects: Document
    cause: str
    code: str = ""
    ask: str = "deploy/web"
    then: Document | None = None
    delete: str = ""
    is_repaired: bool = False

    @property
    def namespace(self) -> str:
        return f"test-{self.name}"

    @property
    def question(self) -> tuple[str, str, str]:
        """The kind, name and namespace of the object to ask about."""
        return *_kind_and_name(self.ask), self.namespace

    def is_explained_by(self, answer: Answer) -> bool:
        """Whether an answer states the true cause plainly, or quotes it if the program marks no error, and has a fix."""
        if self.code == "container-exits":
            quotes = " ".join(detail.text for detail in answer.details if detail.kind == "log")
            return bool(answer.code == self.code and re.search(self.cause, quotes, re.IGNORECASE) and answer.fix)
        is_stated = not answer.undecided and self.code in ("", answer.code)
        return bool(is_stated and re.search(self.cause, answer.cause, re.IGNORECASE) and answer.fix)


def load(name: str) -> list[Fault]:
    faults = []
    for fault, fields in yaml.safe_load((HERE / "known" / f"{name}.yaml").read_text()).items():
        objects = {key: value for key, value in fields.items() if "/" in key}
        faults.append(Fault(fault, objects, **{key: value for key, value in fields.items() if key not in objects}))
    return faults


def install(lab: Lab, faults: Sequence[Fault]) -> None:
    build = partial(images.build, command=("sh",), env=(registry_images.PATH,))
    samples = {
        "registry.lab/samples/broken:stable": build([images.busybox_files(), BROKEN_FILES]),
        "registry.lab/samples/named-user:stable": build([images.busybox_files()], user="www-data"),
    }
    registry_images.push_missing(cluster.access(lab.topology), samples)
    for fault in sorted(faults, key=lambda fault: fault.then is None):
        lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": fault.namespace}})
        _apply(lab, fault.objects, fault.namespace)
        if fault.delete:
            lab.client.delete(*_kind_and_name(fault.delete), fault.namespace)
    for fault in faults:
        if fault.then:
            eventually(partial(_has_ready_pod, lab, fault.namespace), f"{fault.name} has a ready pod", every=1)
            _apply(lab, fault.then, fault.namespace)


def wait_until_explained(lab: Lab, fault: Fault) -> Answer:
    def explained() -> Answer:
        answer = lab.client.why(*fault.question)
        assert fault.is_explained_by(answer), answer.answer
        return answer

    return eventually(explained, f"steer why explains {fault.name}", every=2)


def _apply(lab: Lab, objects: Document, namespace: str) -> None:
    for reference, fields in objects.items():
        lab.apply(manifest(reference, fields), namespace=namespace)


def _has_ready_pod(lab: Lab, namespace: str) -> bool:
    return any(pod.ready for pod in lab.client.list(Pod, namespace).items)


def _kind_and_name(reference: str) -> tuple[str, str]:
    short, name = reference.split("/")
    return KINDS[short].rpartition("/")[2], name
