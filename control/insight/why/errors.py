"""Finds the last error in a container's log, and the settings that an error mentions.

A setting that is found here is evidence, and never a cause.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from control.insight.why import graph, spelling
from control.insight.why.explanation import Field
from control.insight.why.view import View
from steersman.types import Pod, Service

MAX_QUOTE_LENGTH: Final = 160  # characters
MAX_LINE_LENGTH: Final = 2048  # characters of a line that are examined
RECENT_LINES: Final = 8  # only the last lines are searched, because the program survived any earlier error
MAX_NAMES: Final = 20  # the longest words of an error, which are compared with the names of settings
MAX_SETTINGS: Final = 3
_ERROR: Final = re.compile(
    r"error|exception|fatal|panic|emerg|fail|denied|refused|forbidden|invalid|unable|cannot|can't|could ?n[o']t|"
    r"not (?:found|set|permitted|exist)|no such|missing|required|unknown|unrecognized|timed? ?out|read-only|in use|"
    r"bad address|no space|not known|ENOTFOUND|too many|is a directory|unauthorized",
    re.IGNORECASE,
)
_STACK_FRAME: Final = re.compile(r"\s+(?:at |File |from |/)|\s*(?:goroutine |Traceback )")
_COLOUR: Final = re.compile(r"\x1b\[[0-9;]*m")
_WORD: Final = re.compile(r"\w[\w.-]*")
_LITERAL: Final = re.compile(r"""['"`][^'"`\s]{1,253}['"`]""")
# Fields whose values say nothing about a fault, although errors repeat them.
_NOISE: Final = re.compile(
    r"\.(?:name|secretName|protocol|nodeName|hostname|serviceAccount)$|eriodSeconds$|kube-api-access"
)
# The fields that govern each class of a system's errors: phrases of the error, and parts of "path=value" in lower case.
GOVERNING: Final = {
    "read-only file|erofs": "readonlyrootfilesystem=true|.readonly=true",
    "permission denied|eacces|not permitted": "runasuser|runasgroup|fsgroup|mode=|capabilities|seccomp",
    "no such file|not found|enoent|a directory|nonexistent|404": "mountpath|subpath|workingdir|.items[",
    "bad address|resolv|no such host|not known|enotfound": "dnspolicy=default|dnspolicy=none|dnsconfig|hostnetwork=true",
    "refused|timed out|unreachable|no route|in use": "port]|port=|host]|host=|url]|url=|addr|hostaliases|hostnetwork=true",
    "auth|password|credential|login|401": "pass|token]|token=|user]|user=|username|secretkeyref.key",
    "serviceaccount|service token|forbidden": "automountserviceaccounttoken=false|serviceaccountname",
    "timed out after|deadline exceeded": "timeoutseconds",
    "statuscode": "httpget.path",
    "ssl|tls": "scheme=https",
    "no space": "sizelimit|storage=",
    "tcp://": "enableservicelinks=true",
}


def last_errors(lines: Sequence[str]) -> list[str]:
    """The last two lines that report an error, the newest first. A long line keeps both ends.

    >>> last_errors(["Error: no such table", "    at Object.fail (db.js:1)", "WARN: cannot send metrics"])
    ['Error: no such table']
    """
    half = MAX_LINE_LENGTH // 2
    short = (line if len(line) <= 2 * half else f"{line[:half]} … {line[-half:]}" for line in reversed(lines))
    plain = (_COLOUR.sub("", line) for line in short)
    recent = [line.strip() for line in plain if line.strip() and not _STACK_FRAME.match(line)][:RECENT_LINES]
    return [line for line in dict.fromkeys(recent) if _ERROR.search(line) and "warn" not in line[:40].lower()][:2]


def quoted(line: str) -> str:
    """A log line, short enough for a sentence."""
    return f'"{line}"' if len(line) <= MAX_QUOTE_LENGTH else f'"{line[:MAX_QUOTE_LENGTH]}…"'


def words(text: object) -> set[str]:
    """The names and numbers in a text."""
    return {word.rstrip(".-") for word in _WORD.findall(str(text)[: graph.MAX_TEXT]) if len(word) > 1}


def inputs(view: View, pod: Pod) -> Iterator[tuple[Field, Any]]:
    """Yield the values in a pod's spec, and in the ConfigMaps, Secrets and account that it uses."""
    own = graph.key(view, "Pod", pod.namespace, pod.name)
    for path, value in graph.settings(view, own).items():
        yield Field(path.removeprefix("spec.")), value
    for target, entry in dict.fromkeys((use.target, use.source.get("key")) for use in graph.uses(view, own)):
        if target.resource.kind in ("ConfigMap", "Secret", "ServiceAccount") and target.name != "kube-root-ca.crt":
            for path, value in graph.settings(view, target).items():
                if entry in (None, _name(path)):
                    yield Field(path, target.resource.kind, target.name), value


def _name(path: str) -> str:
    """The name under which a program sees a variable or a key."""
    return path[5:].rstrip("]") if path.startswith("data") else path.partition(".env[")[2].partition("]")[0]


def mentioned(view: View, pod: Pod, error: str, container: str = "") -> list[Field]:
    """Return the settings of a pod that best match an error, by their values, their names and the error's class."""
    said = words(error[:MAX_LINE_LENGTH])
    names = sorted(said, key=len)[-MAX_NAMES:]
    literals = words(_LITERAL.findall(error)) | {word for word in said if not word.isalpha()}
    candidates = [
        (field, value)
        for field, value in graph.limited(inputs(view, pod))
        if not (_NOISE.search(field.path) or value in ("HTTP", "default") or (value == 0o644 and "exec" not in said))
        if not container or "ontainers[" not in field.path or f"ontainers[{container}]" in field.path
    ]
    scores: Counter[Field] = Counter()
    for phrases, parts in GOVERNING.items():
        if any(phrase in error.lower() for phrase in phrases.split("|")):
            texts = ((field, f"{field.path}={str(value)[:7]}".lower()) for field, value in candidates)
            governing = [field for field, text in texts if any(part in text for part in parts.split("|"))]
            scores.update(dict.fromkeys(governing, 6 if len(governing) < 3 else 3))  # a rare setting says more
    for field, value in candidates:
        own, name = words(value), _name(field.path)
        is_whole = bool(own) and own <= said and str(value) in error and value not in ("sh", "/bin/sh", "bash")
        is_near = any(
            spelling.is_similar(name, word) for word in names if len(name) > 2 and abs(len(word) - len(name)) < 2
        )
        leaf = field.path.rpartition(".")[2]
        scores[field] += 3 * (is_whole + (is_near or (leaf in said and not leaf.islower())))
        scores[field] *= 2 if isinstance(value, bool) else 1  # a switch that governs the error is rarely innocent
        # A script repeats its own errors, and paths share their directories.
        scores[field] += bool(own & literals) * (2 if ".command[" in field.path or leaf == "mountPath" else 4)
    addressed = (
        service.name for service in view.list(Service, pod.namespace) if f"//{service.spec.cluster_ip}:" in error
    )
    scores.update({Field("spec.clusterIP", "Service", name): 6 for name in addressed})
    best = scores.most_common(MAX_SETTINGS)
    return [field for field, score in best if 2 * score > best[0][1]]
