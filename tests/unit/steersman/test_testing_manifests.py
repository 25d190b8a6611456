"""The manifests of a test cluster are read before it starts."""

import json
from pathlib import Path

import pytest

from steersman._testing.installing import read
from tests.support.testclusters import definition, named


def test_definitions_and_namespaces_come_before_the_objects_that_need_them(tmp_path: Path):
    (tmp_path / "a.json").write_text(json.dumps(named("Widget", "one", "example.com/v1")))
    (tmp_path / "b.json").write_text(json.dumps(definition("Widget")))

    kinds = [document["kind"] for document in read([tmp_path, named("Namespace", "shop")])]

    assert kinds == ["CustomResourceDefinition", "Namespace", "Widget"]


def test_one_path_needs_no_list(tmp_path: Path):
    (tmp_path / "crd.json").write_text(json.dumps(definition("Widget")))
    assert read(str(tmp_path / "crd.json")) == [definition("Widget")]


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("README.md", "CRDs", "recognized file extensions are"),
        ("kustomization.yaml", "resources: []", "is a kustomization"),
        ("values.yaml", "replicas: 1", "values.yaml: every object must have an apiVersion"),
    ],
)
def test_a_directory_with_other_files_is_refused(tmp_path: Path, name: str, text: str, problem: str):
    (tmp_path / name).write_text(text)
    with pytest.raises(ValueError, match=problem):
        read([tmp_path])
