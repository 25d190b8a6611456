"""A team learns why its Ingress without a class is not served, although it may not read the cluster's settings."""

import pytest

from steersman_common.components import switches
from steersman_common.components.switches import Detection
from tests.unit.control.insight.why.situations import site


def scene(*, installed, is_administrator=False):
    world = site()
    detection = Detection("Traefik", "Pod other-team/secret-name", "other-team", installed=installed)
    metadata = {"name": "kube-system", "annotations": {switches.DETECTIONS[switches.INGRESS]: detection.encode()}}
    world.put({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    if not is_administrator:
        world.forbidden_namespaces = {"", "kube-system"}
    return world


@pytest.mark.parametrize("is_administrator", [False, True])
@pytest.mark.parametrize(("installed", "cause"), [(True, "Traefik is installed"), (False, "Traefik was installed")])
def test_why_names_traefik_and_the_class_to_set(installed, cause, is_administrator):
    world = scene(installed=installed, is_administrator=is_administrator)
    world.change("Ingress", "shop", status={})
    answer = world.why("Ingress", "shop")
    assert answer.code == "left-to-add-on"
    assert cause in answer.cause
    assert "ingressClassName: steersman" in answer.fix
    assert answer.undecided == installed


def test_the_other_teams_workload_stays_hidden():
    settings = str(scene(installed=True).view().ingress_switch())
    assert "Traefik" in settings
    assert "other-team" not in settings


def test_an_ingress_that_is_served_is_not_blamed():
    assert scene(installed=False).why("Ingress", "shop").code != "left-to-add-on"
