from __future__ import annotations

import pytest

from steersman_control.admission import ingressannotations
from steersman_control.admission.chain import CREATE, Request, View
from steersman_control.registry import REGISTRY

OURS = {"metadata": {"name": "steersman"}, "spec": {"controller": "steersman.io/ingress"}}
THEIRS = {"metadata": {"name": "nginx"}, "spec": {"controller": "k8s.io/ingress-nginx"}}


def written(name: str, value: str, *classes: dict, chosen: str = "nginx"):
    """The refusal and the warnings of an Ingress with one annotation."""
    kind = REGISTRY.find(kind="Ingress")
    metadata = {"name": "i", "namespace": "a", "annotations": {f"nginx.ingress.kubernetes.io/{name}": value}}
    request = Request(CREATE, kind, {"metadata": metadata, "spec": {"ingressClassName": chosen}})
    view = View(objects=lambda _kind, _namespace: classes)
    return ingressannotations.validate(request, view), request.warnings


def test_a_snippet_is_refused_with_the_reason():
    refusal, _ = written("configuration-snippet", "deny all;", OURS)
    assert "configuration-snippet is not allowed" in refusal.message


def test_what_is_not_served_is_a_warning():
    refusal, warnings = written("mirror-target", "https://b.example", OURS)
    assert refusal is None
    assert warnings == ["annotation nginx.ingress.kubernetes.io/mirror-target is not supported"]


@pytest.mark.parametrize("name", ["configuration-snippet", "mirror-target"])
def test_other_controllers_know_for_themselves(name):
    assert written(name, "x", OURS, THEIRS) == (None, [])
