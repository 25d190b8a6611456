"""Keeps the page of feature gates and well-known names in step with the code.

Searching the source does not prove that a feature works, which is the job of the feature's own tests. It shows when a
feature was removed, or added without updating the page.
"""

import re
from functools import cache
from pathlib import Path

import pytest
import yaml

from steersman_control.registry import REGISTRY, unsupported
from steersman_control.registry.unsupported_metadata import WITHOUT_EFFECT

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/reference/feature-gates.md").read_text()
EVIDENCE = yaml.safe_load(Path(__file__).with_name("feature_gates.yaml").read_text())
SERVERS = ("common", "control", "net", "node")
ZONE = {"fieldRef": {"fieldPath": "metadata.labels['topology.kubernetes.io/zone']"}}


def section(heading):
    return PAGE.partition(f"## {heading}\n")[2].partition("\n## ")[0]


def names(text):
    return re.findall(r"`([^`]+)`", text)


@cache
def source(path):
    files = [ROOT / path] if path.endswith(".py") else (ROOT / path).rglob("*.py")
    return "".join(file.read_text() for file in files if file.name != "unsupported_metadata.py")


def is_in_servers(text):
    return any(text in source(directory) for directory in SERVERS)


def warnings(kind, **parts):
    return unsupported.warnings(REGISTRY.find(kind=kind), {"metadata": {}, "spec": {}, **parts})


def test_each_gate_of_the_served_version_is_listed_once():
    gates = names(section("Implemented gates")) + names(section("Gates for Kubernetes' internals"))
    for cell in re.findall(r"^\| [^|]+\|([^|]+)", section("Gates without effect"), re.MULTILINE):
        gates += names(cell)
    count, version = re.search(r"the (\d+) gates that Kubernetes (\S+)", PAGE).groups()
    assert len(gates) == len(set(gates)) == int(count)
    assert f"serves the API of Kubernetes {version}." in (ROOT / "docs/reference/differences.md").read_text()


def test_each_implemented_gate_has_its_code():
    assert names(section("Implemented gates")) == list(EVIDENCE)
    assert [gate for gate, (path, text) in EVIDENCE.items() if text not in source(path)] == []


def test_the_servers_know_each_implemented_name():
    def is_known(name):
        prefix, _, suffix = name.partition("/")
        return is_in_servers(name) or (is_in_servers(f'"{prefix}/"') and is_in_servers(suffix))

    table = section("Implemented labels, annotations and taints").partition("|---|")[2]
    assert [name for name in names(table) if not is_known(name)] == []


def test_the_servers_do_not_know_the_names_that_are_not_set():
    assert list(filter(is_in_servers, names(section("Labels and annotations that are not set")))) == []


def test_each_name_without_effect_gives_a_warning():
    listed = {
        kind: names(cell)
        for kind, cell in re.findall(
            r"^\| (\w+) \| (`.+)", section("Labels and annotations without effect"), re.MULTILINE
        )
    }
    assert listed == {kind: list(advice) for kind, advice in WITHOUT_EFFECT.items()}
    for kind, keys in listed.items():
        for key in keys:
            (warning,) = warnings(kind, metadata={"annotations": {key: "1"}})
            assert f"[{key}] is stored but has no effect" in warning


@pytest.mark.parametrize(
    ("kind", "parts"),
    [
        ("Secret", {"type": "bootstrap.kubernetes.io/token"}),
        ("CSIDriver", {"spec": {"preventPodSchedulingIfMissing": True}}),
        ("Pod", {"spec": {"containers": [{"env": [{"valueFrom": ZONE}]}]}}),
        ("Job", {"spec": {"template": {"spec": {"volumes": [{"downwardAPI": {"items": [ZONE]}}]}}}}),
        ("Job", {"spec": {"template": {"metadata": {"annotations": {"kubernetes.io/egress-bandwidth": "1M"}}}}}),
    ],
)
def test_a_setting_without_effect_gives_a_warning(kind, parts):
    (warning,) = warnings(kind, **parts)
    assert "has no effect" in warning


def test_an_update_warns_only_if_it_adds_the_annotation():
    resource = REGISTRY.find(kind="Namespace")
    annotated = {"metadata": {"annotations": {"scheduler.alpha.kubernetes.io/node-selector": "a=b"}}}
    assert unsupported.update_warnings(resource, annotated, {"metadata": {}})
    assert not unsupported.update_warnings(resource, annotated, annotated)
