"""How a rule of `steer why` states its remedy: as text, as `Advice` with a command, or as a `Fix` to an object.

`offers.py` turns each form into the fields of an answer. Text may quote users, so it is never searched for a command.

`--fix` changes nothing if the object has changed since the fix was shown, if a manager such as Helm would revert it, if
it needs the user's decision, or if the cause is in another namespace. A Job, a pod without a controller and an unbound
claim are deleted and created again. No patch is offered if such a Job or pod owns a claim or has completions, or for a
StatefulSet's claim. The forecast names an emptyDir whose files would be lost. A Secret's value is never shown.
After it has recreated a claim, `--fix` prints no undo, because that would delete the new claim with its data.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Any

from steersman.answers import LogReference
from steersman.document import Document
from steersman.types import KubeObject, Pod
from steersman.types.core import Container
from steersman_common.annotations import EXPECTED_UNREADY
from steersman_common.text.shell import shell_command
from steersman_control.insight.why.cause import Cause


class Purpose(Enum):
    """What the command of an `Advice` is for."""

    CHANGE = auto()
    CHECK = auto()  # only reads
    READ_LOG = auto()  # only reads, and is all that can be said if the program itself is at fault


@dataclass(frozen=True, slots=True)
class Advice:
    """An instruction, its command, and the namespace that the command acts in."""

    text: str
    command: str
    namespace: str = ""
    purpose: Purpose = Purpose.CHANGE


@dataclass(frozen=True, slots=True)
class Fix:
    """A change to one object. Give a patch only if the evidence determines the new value.

    Attributes:
        text: an instruction, such as "set targetPort to 8080".
        target: the object to change, such as "deployment/web".
        patch: a strategic merge patch of the target or, with `pod`, of the pod spec in the target.
        pod: the pod that showed the fault.
        recreate: the patched fields are immutable, so the target must be deleted and created again.
        repairs: by key of a ConfigMap or Secret, the name of the `ValueTrap` to repair.
        command: replaces the default, which is `steer why --fix` with a patch, and `steer edit` without one.
            The namespace is added to it.
        operational: an action such as a restart, which does not belong in a chart or a manifest.
    """

    text: str
    target: str
    patch: Document | None = None
    pod: Pod | None = None
    recreate: bool = False
    repairs: Mapping[str, str] = field(default_factory=dict)
    namespace: str = ""
    command: str = ""
    operational: bool = False


Remedy = str | Advice | Fix
Reason = tuple[Cause, Remedy]  # a cause, and its remedy


def advise(text: str, template: str, *values: object, namespace: str = "") -> Advice:
    """Return an instruction with a command. The other parameters are those of `shell_command`."""
    return Advice(text, shell_command(template, *values, namespace=namespace), namespace)


def advise_check(text: str, template: str, *values: object, namespace: str = "") -> Advice:
    """Return an instruction with a command that changes nothing."""
    return replace(advise(text, template, *values, namespace=namespace), purpose=Purpose.CHECK)


def advise_log(text: str, log: LogReference, namespace: str) -> Advice:
    """Return an instruction to read a container's log."""
    template = "steer logs {} -c {} --previous" if log.previous else "steer logs {} -c {}"
    return replace(advise(text, template, log.pod, log.container, namespace=namespace), purpose=Purpose.READ_LOG)


def fix_spec(text: str, obj: KubeObject, command: str = "", **fields: Any) -> Fix:
    """Return a fix that sets fields of an object's spec."""
    patch = {"spec": fields} if fields else None
    return Fix(text, f"{obj.KIND.lower()}/{obj.name}", patch, namespace=obj.namespace, command=command)


def fix_container(text: str, workload: str, pod: Pod, container: Container, **fields: Any) -> Fix:
    """Return a fix that sets fields of a container, in the workload that defines the container."""
    group = "containers" if container in pod.spec.containers else "initContainers"
    return Fix(text, workload, {group: [{"name": container.name, **fields}]}, pod, namespace=pod.namespace)


def scale_up(workload: str, namespace: str) -> Fix:
    return Fix(
        "scale it up", workload, namespace=namespace, command=shell_command("steer scale {} --replicas 1", workload)
    )


def expect_unready(text: str, workload: str, namespace: str) -> Advice:
    """Continue an instruction with the way to declare that a workload's pods are unready on purpose."""
    template = "steer annotate {} {}=true"
    return advise(
        f"{text} set the annotation that allows this", template, workload, EXPECTED_UNREADY, namespace=namespace
    )


def reworded(remedy: Remedy, template: str) -> Remedy:
    """Put a remedy's text into a template, at "{}". Other braces are kept, because the template may quote users."""
    if isinstance(remedy, str):
        return template.replace("{}", remedy)
    return replace(remedy, text=template.replace("{}", remedy.text))


def in_namespace(remedy: Remedy, namespace: str) -> Remedy:
    """Give a fix a namespace, unless it has one."""
    return replace(remedy, namespace=remedy.namespace or namespace) if isinstance(remedy, Fix) else remedy
