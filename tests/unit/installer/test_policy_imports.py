"""The upgrade stops for a PythonPolicy that the new release could not load."""

import sys

import pytest

import steersman
from steersman_installer.upgradecheck.policyimports import policy_imports
from tests.support.manual import ROOT
from tests.unit.installer.clusters import affected, old_cluster


def cluster_with(source):
    return old_cluster({"kind": "PythonPolicy", "metadata": {"name": "zones"}, "spec": {"source": source}})


@pytest.mark.parametrize(
    ("source", "missing"),
    [
        ("import steersman.labels", "steersman.labels"),
        ("import os, steersman.images.reference as names", "steersman.images"),
        ("from steersman import quantity, labels as names", "steersman.labels"),
        ("from steersman.labels import ZONE_LABEL", "steersman.labels"),
        ("from steersman.labels import *", "steersman.labels"),
        ("def check(pod):\n    from steersman.compose import notes", "steersman.compose"),
        ("from steersman_common import labels", "steersman_common.labels"),
        ("from steersman.testing import BEGINS", "steersman.testing.BEGINS"),
        ("import steersman.testing\nsteersman.testing.BEGINS.year", "steersman.testing.BEGINS"),
        ("from steersman import testing as t\nt.BEGINS", "steersman.testing.BEGINS"),
        ("from steersman.cache import *\nRESUME_BACKOFF_S", "RESUME_BACKOFF_S"),
        ("import importlib\nimportlib.import_module('steersman.labels')", "steersman.labels"),
        ("from importlib import import_module as load\nload('.labels', package='steersman')", "steersman.labels"),
        ("__import__('steersman.labels', fromlist=['ZONE_LABEL'])", "steersman.labels"),
    ],
)
def test_a_missing_name_stops_the_upgrade(source, missing):
    with pytest.raises((ImportError, AttributeError, NameError)):
        exec(f"{source}\nglobals().get('check', id)(None)", {})
    expected = f"pythonpolicy/zones uses {missing}: steer edit pythonpolicy zones"
    assert affected("policy-imports", cluster_with(source)) == [(expected, True)]


@pytest.mark.parametrize(
    "source",
    [
        (ROOT / "docs/guides/policies.md").read_text().partition("```python\n")[2].partition("```")[0],
        "from steersman.policies import *\n@validate('pods')\ndef check(pod):\n    return len(pod) or None",
        "from steersman.policies import *\nfrom math import *\nsqrt(4)",
        "from steersman.models import Pod\nPod.from_dict",
        "from steersman import quantity\nquantity.parse('1').is_zero()",
        "from steersman import quantity\ndef check(quantity):\n    return quantity.strip()",
        "import yaml, os.path",
        "# import steersman.labels\n'steersman.io/team'.startswith('steersman.io')",
    ],
)
def test_a_policy_that_keeps_working_is_not_named(source):
    assert affected("policy-imports", cluster_with(source)) == []


def test_a_directory_that_an_old_checkout_has_left_is_no_module(tmp_path, monkeypatch):
    (tmp_path / "images/__pycache__").mkdir(parents=True)
    monkeypatch.setattr(steersman, "__path__", [*steersman.__path__, str(tmp_path)])
    found = affected("policy-imports", cluster_with("import steersman.images"))
    del steersman.images, sys.modules["steersman.images"]
    assert [item.breaks for item in found] == [True]


def test_a_module_that_was_added_to_the_members_gets_a_warning():
    (found,) = affected("policy-imports", cluster_with("from added_by_hand.rules import check"))
    assert "imports added_by_hand, which this installation lacks" in found.description
    assert not found.breaks


def test_a_computed_import_gets_a_warning():
    (found,) = affected("policy-imports", cluster_with("__import__('steersman.' + 'labels')"))
    assert "check it yourself" in found.description
    assert not found.breaks


def test_a_policy_that_cannot_be_parsed_is_not_checked():
    cluster = cluster_with("def")
    assert list(policy_imports(cluster)) == []
    (gap,) = cluster.gaps
    assert gap.startswith("cannot parse pythonpolicy/zones")
