"""An Ingress that came before a Traefik with a login on its entry point is closed, unless somebody chose otherwise."""

from __future__ import annotations

import pytest

from steersman.types.ingress import Ingress
from steersman_common.components import detection, evidence, ingressclass, switches
from steersman_control.ingress import ingresses
from steersman_control.ingress.nginx.globalsettings import GlobalSettings
from tests.support import addons

ADDRESS = {"manager": ingressclass.ACTOR, "fieldsV1": {"f:status": {"f:loadBalancer": {"f:ingress": {}}}}}
WITH_LOGIN = (addons.cluster_role(), addons.traefik_with_login())


def served(name, class_name, *, defaulted=False, namespace="default"):
    document = addons.ingress(name, class_name, namespace=namespace)
    owned = {"f:rules": {}} if defaulted else {"f:rules": {}, "f:ingressClassName": {}}
    document["metadata"] |= {
        "uid": name,
        "managedFields": [{"manager": "kubectl", "fieldsV1": {"f:spec": owned}}, ADDRESS],
    }
    return document | {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}


INGRESSES = [
    served("early", "steersman", defaulted=True),
    served("team", "steersman", defaulted=True, namespace="team"),
    served("chosen", "steersman"),
    served("traefik", "traefik"),
    served("nginx", "nginx"),
]


def closed_after(*states, choice=""):
    """Return the Ingresses that return 503 after the cluster has had each of these sets of objects."""
    settings = {switches.CHOICES[switches.INGRESS]: choice}
    for objects in states:
        records = detection.update(settings, evidence.find(objects), {"IngressClass": [], "Ingress": INGRESSES})
        settings[switches.DETECTIONS[switches.INGRESS]] = records[switches.INGRESS].encode()
    cluster = GlobalSettings(behind_traefik=switches.read(switches.INGRESS, settings).closed)
    translations = {item.name: ingresses.translate(item, cluster) for item in map(Ingress.from_dict, INGRESSES)}
    return {name for name, translation in translations.items() if translation.routes[0].rule.route.status == 503}


@pytest.mark.parametrize(
    "states",
    [[WITH_LOGIN], [WITH_LOGIN[:1], WITH_LOGIN], [WITH_LOGIN, WITH_LOGIN[:1]]],
    ids=["at once", "the workload comes later", "the workload is being reinstalled"],
)
def test_ingresses_that_traefik_would_have_served_are_closed(states):
    assert closed_after(*states) == {"early", "team", "traefik"}


def test_a_traefik_without_middlewares_closes_nothing():
    assert not closed_after((addons.cluster_role(), addons.daemon_set("traefik:v3", "kube-system")))


def test_a_teams_own_traefik_closes_only_that_teams_ingresses():
    assert closed_after((addons.traefik_definition(), addons.traefik_with_login("team"))) == {"team"}


def test_the_owner_can_choose_the_built_in_proxies():
    assert not closed_after(WITH_LOGIN, choice=switches.ENABLED)
