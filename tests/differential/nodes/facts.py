"""Reduces a recording to named values that should be equal on both clusters, and compares two recordings."""

from __future__ import annotations

import json
import re
from collections import Counter
from dataclasses import dataclass
from itertools import permutations

from tests.differential.engine.documents import ABSENT, Json
from tests.differential.nodes import specs

# Two notes of the journal that are closer than this can have either order.
ORDER_MARGIN_S = 2.0
NOISE = {
    r"\d{4}-\d\d-\d\dT[\d:.]+Z": "TIME",
    r"\.\.(\d{4}_[\d_.]+|data-\d+)": "..VERSION",
    r"[0-9a-f]{8}-[0-9a-f-]{27}|\b[0-9a-f]{64}\b": "ID",
    r"(?<![\d.])(10|172|169)(\.\d+){3}": "IP",
    r"nameserver 192\.0\.2\.1\b": "nameserver IP",  # the kubelet's cluster DNS
    r"kube-api-access-\w+": "kube-api-access",
    r"(kube-\w+)/1\.\d+": r"\1",
    "ImagePullBackOff": "ErrImagePull",  # the two alternate
}
# A probe may or may not meet a container that is starting or stopping. If it always fails, the status shows that.
PROBE_RACE = re.compile("errored|refused|reset by peer|EOF|failed to connect", re.IGNORECASE)
ONLY_PRESENCE = re.compile(
    r".*\.(containerID|imageID|lastTransitionTime|startedAt|finishedAt|waiting\.message)|status \w+\.message"
)


@dataclass(frozen=True)
class Difference:
    fact: str
    kubernetes: Json
    steersman: Json


def differences(kubernetes: Json, steersman: Json) -> list[Difference]:
    theirs = facts(kubernetes)
    ours = facts(steersman)
    names = theirs.keys() | ours.keys()
    if theirs["codes"][0] != ours["codes"][0]:
        names = {"codes"}
    elif ("sees argv" in theirs) != ("sees argv" in ours):  # only one of the viewers ran
        names = {name for name in names if name == "sees argv" or name.endswith(".reason")}
    one_sided = kubernetes.get("specs", {}).keys() ^ steersman.get("specs", {}).keys()  # their statuses differ
    found = [
        Difference(name, theirs.get(name, ABSENT), ours.get(name, ABSENT))
        for name in sorted(names)
        if theirs.get(name, ABSENT) != ours.get(name, ABSENT)
        and not any(name.startswith(f"spec {container} ") for container in one_sided)
    ]
    return found + _reorderings(_times(kubernetes), _times(steersman))


def facts(recording: Json) -> dict[str, Json]:
    text = json.dumps(recording)
    for pattern, replacement in NOISE.items():
        text = re.sub(pattern, replacement, text)
    recording = json.loads(text)
    found = {"codes": recording["codes"]}
    if "refusal" in recording:
        return found
    for stage, status in recording["statuses"].items():
        found |= _status_facts(status, f"status {stage}")
    for query, log in recording["logs"].items():
        found |= _seen(log) if "argv\t" in log else {f"logs {query}".strip(): log}
    for container, spec in recording["specs"].items():
        found |= {f"spec {container} {name}": value for name, value in specs.facts(spec).items()}
    for event in recording["events"]:
        if not (event["reason"] == "Unhealthy" and PROBE_RACE.search(event["message"])):
            found[f"event {event['type']} {event['reason']}"] = True
    return found | _journal_facts(recording["journal"])


def _status_facts(value: Json, path: str) -> dict[str, Json]:
    if isinstance(value, list) and value and all(isinstance(item, dict) for item in value):
        value = {item.get("type") or item.get("name") or "": item for item in value}
    if not isinstance(value, dict):
        if value is None:
            return {}
        return {path: bool(value) if ONLY_PRESENCE.fullmatch(path) else value}
    if value.get("reason") == "StartError":  # the message has the runtime's wording and paths
        value = value | {"message": bool(value.get("message"))}
    found = {}
    for key in value.keys() - {"name", "type"}:
        found |= _status_facts(value[key], f"{path}.{key}")
    return found


def _seen(log: str) -> dict[str, str]:
    """Parse the output of programs/report."""
    lines = (line.partition("\t") for line in log.splitlines())
    return {f"sees {name}": value.strip() for name, _, value in lines}


def _journal_facts(journal: list[str]) -> dict[str, Json]:
    """Return the notes of each container in their order, and the lines of all HTTP requests as a set."""
    found: dict[str, Json] = {}
    for line in journal:
        _, who, what = line.split(" ", 2)
        if what.startswith("asked "):
            request, *headers = what.removeprefix("asked ").split("|")
            found[f"request {request.strip()}"] = sorted(header.lower() for header in headers)
        else:
            found.setdefault(f"journal {who}", []).append(what)
    return found


def _times(recording: Json) -> dict[str, float]:
    """Return the time of each note. A note that repeats gets a number."""
    counts: Counter[str] = Counter()
    times = {}
    for line in recording.get("journal", ()):
        time, note = line.split(" ", 1)
        if " asked " not in note:
            counts[note] += 1
            times[note if counts[note] == 1 else f"{note} #{counts[note]}"] = float(time)
    return times


def _reorderings(theirs: dict[str, float], ours: dict[str, float]) -> list[Difference]:
    """Return the pairs of notes that have opposite orders, and that are far apart on at least one cluster."""
    found = []
    for first, second in permutations(sorted(theirs.keys() & ours.keys()), 2):
        their_gap = theirs[second] - theirs[first]
        our_gap = ours[second] - ours[first]
        if our_gap < 0 < their_gap and max(their_gap, -our_gap) >= ORDER_MARGIN_S:
            found.append(Difference(f"order {first} < {second}", True, False))
    return found
