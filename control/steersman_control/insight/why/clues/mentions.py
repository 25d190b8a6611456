"""Finds the settings of a pod that an error is about. This needs no history, so it works for a pod that never ran.

Each clue gives points to some settings, and those with the most points are shown. They are evidence.
"""

from __future__ import annotations

import posixpath
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from steersman.types import Pod
from steersman.types.core import Container
from steersman_control.insight.why.clues import entries, errors, graph, places, spelling
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Field

Points = Iterator[tuple[Field, int]]
WEAK = 2
FAIR = 4
STRONG = 7  # points
MAX_SETTINGS: Final = 4
MAX_NAMES: Final = 20  # the longest words of an error, which are checked for typos
_FILE: Final = re.compile(r"(?<![\w:/.])/[\w./-]+")
_VARIABLE: Final = re.compile(r"\b[A-Z][A-Z0-9]{0,30}_[A-Z0-9_]{1,60}\b")
# Fields that do not affect a running program, although errors may repeat their values.
_NOISE: Final = re.compile(r"^(?:node|toler|sched|restart|serviceAccount$)|termination|Probe\.|\.ports\[|kube-api-acc")
# For each class of a system's errors, the settings that govern it. Both are patterns, the second for "path=value".
GOVERNING: Final = {
    "read-only file|erofs": "readOnly(RootFilesystem)?=True",
    r"permission denied|eacces|not permitted|\broot\b": "runAs|fsGroup|mode=|capabilities|seccomp|hostUsers|privileged",
    "not found": r"\[PATH]",
    "bad address|resolv|no such host|not known|enotfound": "dnsPolicy|dnsConfig|hostNetwork",
    "refused|timed out|unreachable|no route|in use": r"(port|host|url|proxy)[]=]|addr|^host(Aliases|Network|name)",
    "auth|password|credential|login|401": "pass|token[]=]|[._]user[]=]|username",
    "serviceaccount|service token": "automountServiceAccountToken=False",
    "no space|exceeds": "sizeLimit|storage=",
    "seccomp|sysctl|apparmor": "seccomp|sysctl|apparmor",
    "usage:|flag|option": r"\.args",
    r"tcp://\d": "enableServiceLinks=True",
}
_UNUSUAL: Final = re.compile(
    r"^(?:host[A-Z]|dns|share)|securityContext|workingDir|postStart|limits\.cpu|subPath|\]\.value$"
)
# For a class of errors, the container's settings that matter even if they are not set.
EXPECTED: Final = {
    r"\broot\b|permission denied|eacces": "securityContext.runAsUser",
    r"[ '\"](?:\./)?\w[\w.-]{0,64}['\"]?: no such file": "workingDir",
    "^usage:|argument.{0,20}required|(?:missing|required) (?:arg|flag)|''|open : ": "args",
    ": not found|exec[: ]": "image",
}


def inputs(view: View, pod: Pod, container: str = "") -> Iterator[tuple[Field, Any]]:
    """Yield the values in a pod's spec, ConfigMaps, Secrets and account. With `container`, skip the other containers."""

    def applies(path: str) -> bool:
        return not container or "ontainers[" not in path or f"ontainers[{container}]" in path

    own = graph.key(view, "Pod", pod.namespace, pod.name)
    downward = {"metadata.name": pod.name, "spec.nodeName": pod.spec.node_name, "status.hostIP": pod.status.host_ip}
    for path, value in graph.settings(view, own).items():
        if applies(path):
            yield (
                Field(path.removeprefix("spec.")),
                downward.get(value, value) if path.endswith("Ref.fieldPath") else value,
            )
    uses = (use for use in graph.uses(view, own) if applies(use.path) and use.target.name != "kube-root-ca.crt")
    for target, entry in dict.fromkeys((use.target, use.source.get("key")) for use in uses):
        if target.resource.kind in ("ConfigMap", "Secret", "ServiceAccount"):
            for path, value in graph.settings(view, target).items():
                if entry in (None, name_of(path)):
                    yield Field(path, target.resource.kind, target.name), value


def name_of(path: str) -> str:
    """The name under which a program sees a variable or a key."""
    return path[5:].rstrip("]") if path.startswith("data") else path.partition(".env[")[2].partition("]")[0]


def mentioned(view: View, pod: Pod, error: str, container: str = "", least: int = 1) -> list[Field]:
    """Return the settings that best match an error, the best first. Each has at least `least` points."""
    error = error[: entries.MAX_LINE_LENGTH]
    settings = {
        field: str(value)
        for field, value in graph.limited(inputs(view, pod, container))
        if places.is_chosen(field.path, value) and (field.kind or not _NOISE.search(field.path))
    }
    clues = [_by_words(settings, error), _by_class(settings, error)]
    for spec in (*pod.spec.containers, *pod.spec.init_containers):
        if spec.name == container:
            clues += _by_files(pod, spec, settings, error), _by_absence(pod, spec, error)
    scores: Counter[Field] = Counter()
    for field, points in (entry for clue in clues for entry in clue):
        scores[field._replace(if_unset=True)] += points
    best = scores.most_common(MAX_SETTINGS)
    return [field for field, score in best if 3 * score > min(best[0][1], 2 * STRONG) and score >= least]


def unusual(view: View, pod: Pod, container: str) -> list[Field]:
    """Return the settings that change how a program runs. They are the suspects if no error points elsewhere."""
    settings = graph.limited(inputs(view, pod, container))
    return [field for field, value in settings if _UNUSUAL.search(field.path) and places.is_chosen(field.path, value)][
        :3
    ]


def quoted_in(view: View, key: graph.Key, message: str, within: str = "") -> list[Field]:
    """Return the fields of any object whose values a message repeats. `within` is a part of their paths."""
    said = {*errors.words(message), *message.split()}
    settings = graph.limited(graph.settings(view, key).items())
    return [Field(path, key.kind, key.name) for path, value in settings if within in path and str(value) in said][:3]


def _is_reference(field: Field) -> bool:
    """Whether a field names another object. The program does not see that name."""
    return not field.kind and field.path.endswith((".name", "Name"))


def _by_words(settings: dict[Field, str], error: str) -> Points:
    """The error repeats a setting's name or value, or a typo of it."""
    said = errors.words(error)
    longest = [word for word in sorted(said, key=lambda word: (len(word), word))[-MAX_NAMES:] if len(word) > 3]
    literals = errors.words(re.findall(r"""['"`][^'"`\s/]{1,253}['"`]""", error)) | {w for w in said if not w.isalpha()}
    for field, value in settings.items():
        own = errors.words(value)
        name = name_of(field.path)
        leaf = field.path.rpartition(".")[2]
        if value in ("sh", "/bin/sh", "bash") or leaf in ("mountPath", "image") or _is_reference(field):
            continue
        if not field.kind and not name and len(value.split()) > 2:  # a script contains its own errors
            continue
        if own and own <= said and value in error:
            yield field, FAIR if value.isalpha() and value not in literals else STRONG
        elif own & literals or any(spelling.is_typo(value, word) for word in longest):
            yield field, FAIR
        if any(spelling.is_typo(name, word) for word in longest) or (leaf in said and not (name or leaf.islower())):
            yield field, STRONG + WEAK
        elif name in said:
            yield field, FAIR


def _by_class(settings: dict[Field, str], error: str) -> Points:
    """A setting governs this class of errors. That says more if few settings do."""
    for phrases, pattern in GOVERNING.items():
        if re.search(phrases, error, re.IGNORECASE):
            texts = (
                (field, f"{field.path}={value[:5]}") for field, value in settings.items() if not _is_reference(field)
            )
            fields = [field for field, text in texts if re.search(pattern, text, re.IGNORECASE)]
            for field in fields:
                is_switch = settings[field] in ("True", "False") and "volume" not in field.path  # rarely innocent
                yield field, STRONG + 1 if is_switch else FAIR + 1 if len(fields) < 3 else FAIR


def _by_files(pod: Pod, container: Container, settings: dict[Field, str], error: str) -> Points:
    """The error names a file. Suspect the volume that provides it or, if none does, the mounts that should."""
    files = _FILE.findall(error)[:MAX_NAMES]
    if container.working_dir and not files and "no such file" in error.lower():
        files = [container.working_dir]  # the name is relative
    mounts = {field: value.rstrip("/") for field, value in settings.items() if field.path.endswith("].mountPath")}
    covering = [field for field, path in mounts.items() if any(f"{file}/".startswith(f"{path}/") for file in files)]
    yield from ((field, STRONG) for field, value in settings.items() if field.kind and set(files) & set(value.split()))
    for field, path in mounts.items():
        mount = field.path.removesuffix("mountPath")
        volume = f"volumes[{settings.get(Field(f'{mount}name')) or mount.rpartition('[')[2][:-2]}]"
        is_file = bool(posixpath.splitext(path)[1])
        if is_file and "directory" in error and (field in covering or not files):  # its subPath may be wrong or absent
            yield Field(f"{mount}subPath"), STRONG
        if field in covering:
            yield from ((part, FAIR + 1) for part in settings if part.path.startswith(mount))
            yield Field(volume), FAIR + 1
            yield Field.of(pod, container, "securityContext.readOnlyRootFilesystem"), -2 * STRONG
            if "denied" in error:
                access = f"{volume}.configMap.defaultMode" if "exec" in error else "securityContext.fsGroup"
                yield Field(access), STRONG + FAIR
                yield from (
                    (part, STRONG)
                    for part in settings
                    if part.path.startswith(volume) and part.path.endswith(("Mode", ".mode"))
                )
        elif any(spelling.is_typo(path, "/".join(file.split("/")[: path.count("/") + 1])) for file in files):
            yield field, 2 * STRONG
        elif covering:
            yield from ((part, -STRONG) for part in settings if part.path.startswith((mount, volume)))
        elif not is_file and (files or re.search("404|directory", error)):
            yield from ((field, WEAK + 1), (Field(volume), WEAK + (not files)))


def _by_absence(pod: Pod, container: Container, error: str) -> Points:
    """The error asks for something that may not be set."""
    shared = pod.spec.security_context
    for phrases, path in EXPECTED.items():
        if path == "securityContext.runAsUser" and shared and shared.run_as_user is not None:
            continue  # the container inherits it
        if re.search(phrases, error, re.IGNORECASE):
            yield Field.of(pod, container, path), STRONG if path in ("args", "workingDir") else FAIR
    defined = {variable.name for variable in container.env}
    for name in [name for name in _VARIABLE.findall(error) if name not in defined][:1]:
        if re.search("set|missing|required|defined|empty|KeyError|unbound", error):
            yield Field.of(pod, container, f"env[{name}]"), FAIR
            for source in container.env_from:
                for kind, reference in (("ConfigMap", source.config_map_ref), ("Secret", source.secret_ref)):
                    yield from [(Field(f"data.{name}", kind, reference.name), FAIR)] if reference else ()
            yield Field.of(pod, container, "envFrom"), FAIR
