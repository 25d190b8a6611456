"""`steer cluster components`, and what `steer why` says about the switches."""

from types import SimpleNamespace

import pytest

from steersman.version import VERSION
from steersman_common.components import switches
from steersman_common.notfound import ignoring
from tests.support import addons

LOGIN = {"nginx.ingress.kubernetes.io/auth-url": "http://login.test/"}


@pytest.fixture(autouse=True)
def new_cluster(cluster, monkeypatch):
    """Undo what the previous test did to the module's cluster."""

    async def status(_client):
        return SimpleNamespace(version=VERSION)

    monkeypatch.setattr("steersman.AsyncClient.cluster_status", status)
    client = cluster.client
    for ingress in client.list("Ingress", "default"):
        client.delete("Ingress", ingress["metadata"]["name"], "default")
    for kind, name in (("IngressClass", "traefik"), ("Node", "old")):
        with ignoring("NotFound"):
            client.delete(kind, name)
    cluster.settle()
    settings = dict.fromkeys((*switches.CHOICES.values(), *switches.DETECTIONS.values()))
    client.patch("namespaces", "kube-system", {"metadata": {"annotations": settings}})


def create(cluster, *documents):
    for document in documents:
        cluster.client.create(document)
    cluster.settle()


def class_of(cluster, name):
    return cluster.client.get("Ingress", name, "default")["spec"].get("ingressClassName")


def choice(cluster, component="traefik"):
    return switches.read(component, cluster.client.get("namespaces", "kube-system")["metadata"]["annotations"]).choice


def test_nothing_changes_until_the_owner_confirms_the_list(steer, cluster):
    create(cluster, addons.ingress("shop", "nginx", annotations=LOGIN))
    output = steer("cluster components --disable traefik", 1)
    assert "ingress/shop -n default would no longer be served" in output
    assert "Traefik ignores its auth-url" in output
    steer("cluster components --disable traefik --yes --dry-run")
    assert not choice(cluster)
    steer("cluster components --disable traefik --yes")
    assert (choice(cluster), choice(cluster, "servicelb")) == ("disabled", "")
    assert "ingress/shop -n default would be OPEN" in steer("cluster components --enable traefik", 1)


@pytest.mark.parametrize(("flag", "expected"), [("--hand-over", "traefik"), ("", "steersman")])
def test_only_an_ingress_with_the_default_class_is_handed_over(steer, cluster, flag, expected):
    create(cluster, addons.ingress("early"), addons.ingress("chosen", "steersman"))
    create(cluster, addons.traefik_class())
    steer(f"cluster components --disable traefik --yes {flag}")
    assert (class_of(cluster, "early"), class_of(cluster, "chosen")) == (expected, "steersman")


def test_why_names_the_command_for_an_ingress_that_a_removed_traefik_left(steer, cluster):
    create(cluster, addons.traefik_class())
    create(cluster, addons.ingress("shop", "traefik"))
    cluster.client.delete("IngressClass", "traefik")
    cluster.settle()
    output = " ".join(steer("why ingress/shop -n default").split())
    assert "Traefik was installed" in output
    assert "steer cluster components --enable traefik" in output


def test_why_quotes_metallb_when_its_pool_is_full(steer, cluster):
    create(cluster, addons.metallb_webhook())
    create(cluster, addons.load_balancer("web", 80))
    steer("create deployment web --image nginx -n default")
    steer("set selector service/web app=web -n default")
    service = cluster.client.get("Service", "web", "default")["metadata"]
    event = {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": "full", "namespace": "default"},
        "involvedObject": {"kind": "Service", "name": "web", "namespace": "default", "uid": service["uid"]},
        "type": "Warning",
        "reason": "AllocationFailed",
        "message": 'Failed to allocate IP for "default/web": no available IPs',
        "source": {"component": "metallb-controller"},
    }
    create(cluster, event)
    output = " ".join(steer("why service/web -n default").split())
    assert "no available IPs" in output
    assert "check the address pools and the log of MetalLB" in output
