"""The generator of pods covers the pod's spec, and the list of accepted differences hides no known fault."""

from __future__ import annotations

import copy
import re
import tomllib
from collections.abc import Iterator
from functools import cache

import pytest

from steersman_common.pods.podfeatures import FEATURES
from steersman_control.registry.schemas import Schema, published
from tests.check.machine import ROOT
from tests.differential.engine.documents import ABSENT, walk
from tests.differential.nodes import accepted, specs
from tests.differential.nodes.cases import generate
from tests.differential.nodes.facts import Difference, differences
from tests.differential.nodes.results import judge

SEEDS = range(600)  # enough to set every field
OMITTED = tomllib.loads((ROOT / "tests/differential/nodes/omitted.toml").read_text())
REASONS = OMITTED["irrelevant"] | OMITTED["uncompared"]
ROWS = [line for line in (ROOT / "docs/reference/differences.md").read_text().splitlines() if line.startswith("|")]
ALIASES = {
    r"^(init|ephemeral)Containers": "containers",
    r"^containers\.\w+Probe": "probe",
    r"^containers\.lifecycle\.(postStart|preStop)": "hook",
}
RECORDING = {
    "codes": [201, 200],
    "statuses": {"settled": {"phase": "Running"}},
    "logs": {"": "run 1\n"},
    "specs": {},
    "events": [],
    "journal": ["10.0 main postStart", "10.3 second start"],
}


def folded(path: str) -> str:
    for pattern, alias in ALIASES.items():
        path = re.sub(pattern, alias, path)
    return path


def leaves(schema: Schema, path: str = "") -> Iterator[str]:
    if schema.type == "array":
        yield from leaves(schema.item, path)
    elif schema.fields:
        for name, field in schema.fields.items():
            yield from leaves(field.schema, f"{path}.{name}" if path else name)
    else:
        yield folded(path)


@cache
def fields_without_row() -> set[str]:
    generated = set()
    for case in map(generate, SEEDS):
        for spec in (case.pod["spec"], (case.change or {}).get("spec")):
            generated |= {".".join(key for key in path if isinstance(key, str)) for path, _ in walk(spec)}
    return set(leaves(published().schema("io.k8s.api.core.v1.PodSpec"))) - set(map(folded, generated))


def is_below(field: str, parent: str) -> bool:
    return f"{field}.".startswith(f"{parent}.")


def test_every_field_of_the_pod_spec_has_a_row_or_a_reason() -> None:
    unimplemented = [folded(feature.path.replace("[]", "")) for feature in FEATURES]
    excused = [*REASONS, *unimplemented]
    forgotten = [field for field in fields_without_row() if not any(is_below(field, parent) for parent in excused)]
    assert sorted(forgotten) == [], "add a row in tests/differential/nodes/rows, or a reason to omitted.toml"


def test_every_reason_is_about_a_field_without_a_row() -> None:
    assert [parent for parent in REASONS if not any(is_below(field, parent) for field in fields_without_row())] == []


@pytest.mark.parametrize("name", accepted.entries())
def test_accepted_difference_has_a_reason_or_one_row_in_the_manual(name: str) -> None:
    entry = accepted.entries()[name]
    if entry.category == "documented":
        assert len([row for row in ROWS if entry.row in row]) == 1
    else:
        assert entry.reason


@pytest.mark.parametrize(
    "difference",
    [
        Difference("codes", [201, 200], [422]),
        Difference("sees argv", "[cmd]", ABSENT),
        Difference("sees argv", ABSENT, "[cmd]"),
        Difference("sees env HOSTNAME", "0.0.0.0", "p2"),
        Difference("sees CapBnd:", "0000000000000000", "000001ffffffffff"),
        Difference("sees write /v/map", "1", "0"),
        Difference("spec main process.capabilities.permitted", ["CAP_NET_BIND_SERVICE"], ABSENT),
        Difference("spec main mounts./v/host.options", "rbind ro rprivate", "rbind rprivate rw"),
        Difference("status settled.conditions.Ready.status", "True", "False"),
        Difference("journal s1", ["start", "preStop", "got TERM"], ["start"]),
        Difference("order main postStart < second start", True, False),
    ],
    ids=lambda difference: difference.fact,
)
def test_no_entry_accepts_a_harmful_difference(difference: Difference) -> None:
    assert accepted.classify([difference], generate(2)) == [(difference, "")]


@pytest.mark.parametrize(("second_starts_at", "count"), [(5.0, 1), (9.9, 0), (15.0, 0)])
def test_opposite_order_counts_only_if_the_notes_are_far_apart(second_starts_at: float, count: int) -> None:
    ours = RECORDING | {"journal": ["10.0 main postStart", f"{second_starts_at} second start"]}
    assert len(differences(RECORDING, ours)) == count


def test_difference_counts_only_if_it_repeats() -> None:
    failed = RECORDING | {"statuses": {"settled": {"phase": "Failed"}}}
    assert judge(generate(1), [RECORDING], [failed, failed]).unlisted
    assert judge(generate(1), [RECORDING], [failed, RECORDING]).is_unrepeated
    assert judge(generate(1), [RECORDING, failed], [failed, failed]).is_unrepeated


def test_specs_differ_in_options_but_not_in_the_nodes_paths() -> None:
    mount = {"destination": "/etc/hosts", "source": "/var/lib/kubelet/hosts", "options": ["rbind", "ro"]}
    theirs = {"process": {"env": []}, "linux": {"namespaces": []}, "mounts": [mount]}
    ours = copy.deepcopy(theirs)
    ours["mounts"][0] |= {"source": "/var/lib/steersman/hosts", "options": ["ro", "rbind"]}
    assert specs.facts(ours) == specs.facts(theirs)
    ours["mounts"][0]["options"] = ["rbind", "rw"]
    assert specs.facts(ours) != specs.facts(theirs)
