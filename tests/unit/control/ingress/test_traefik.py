"""Ingresses that were written for Traefik."""

from __future__ import annotations

import pytest
import yaml

from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman_common.components.ingressclass import Rule
from steersman_common.foreign.values import TRAEFIK_CONTROLLER, TRAEFIK_PREFIX
from steersman_control.admission import View, foreignsettings
from steersman_control.ingress import ingresses, joining
from steersman_control.ingress.traefik import Backends
from tests.unit.control.ingress.asking import Proxies, rule, service_of
from tests.unit.control.insight.why.world import Scene


def site(name="web", path="/", kind="Prefix", class_name="traefik", **router):
    annotations = {f"{TRAEFIK_PREFIX}router.{key}": value for key, value in router.items()}
    spec = yaml.safe_load(rule(path, kind, name, "a.test"))
    spec |= {"ingressClassName": class_name, "tls": [{"hosts": ["a.test"]}]}
    metadata = {"name": name, "namespace": "default", "annotations": annotations}
    return {"apiVersion": Ingress.API_VERSION, "kind": "Ingress", "metadata": metadata, "spec": spec}


def outcomes(*sites, path="/"):
    """The Service or the status for a request over HTTP, and over HTTPS."""
    proxies = Proxies(*map(Ingress.from_dict, sites))
    routes = (proxies.ask(f"{scheme}://a.test{path}") for scheme in ("http", "https"))
    return [service_of(route) or route.status if route else 404 for route in routes]


@pytest.mark.parametrize(
    ("router", "expected"),
    [
        ({}, ["web", "web"]),
        ({"entrypoints": "web"}, ["web", 404]),
        ({"entrypoints": "websecure"}, [404, "web"]),
        ({"entrypoints": "web,websecure", "tls": "true"}, [404, "web"]),
        ({"entrypoints": "vpn"}, [503, 503]),
        ({"middlewares": "auth@file", "class_name": "steersman", "entrypoints": "web"}, [503, 404]),
    ],
)
def test_entry_points(router, expected):
    assert outcomes(site(**router)) == expected


def test_each_port_can_have_its_own_ingress():
    """https://github.com/traefik/traefik/issues/6320"""
    assert outcomes(site("a", entrypoints="web", middlewares="redirect@file"), site("b", tls="true")) == [503, "b"]


@pytest.mark.parametrize(
    "guarded",
    [
        {"path": "/admin"},
        {"path": "/admin", "tls": "true"},
        {"path": "/(admin|root)", "kind": "ImplementationSpecific", "pathmatcher": "PathRegexp"},
    ],
)
def test_a_guarded_path_is_not_served_by_a_broader_ingress(guarded):
    sites = site(), site("admin", middlewares="auth@file", **guarded)
    assert outcomes(*sites, path="/admin.php") == [503, 503]
    assert outcomes(*sites) == ["web", "web"]


def test_why_names_the_service_that_closes_an_ingress():
    world, annotations = Scene(), {f"{TRAEFIK_PREFIX}service.middlewares": "a@file"}
    metadata, spec = {"name": "web", "annotations": annotations}, {"ports": [{"port": 80}]}
    world.put({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    world.put(site())
    assert "answers 503 because Service web's annotation" in str(world.why("Ingress", "web"))


def test_the_real_traefik_keeps_its_ingresses():
    ingress = Ingress.from_dict(site())
    assert Rule({}).serves(ingress)
    assert not Rule({"other": TRAEFIK_CONTROLLER}).serves(ingress)
    real = {"metadata": {"name": "traefik"}, "spec": {"controller": TRAEFIK_CONTROLLER}}
    view = View(objects=lambda _kind, _namespace: [real])
    assert not foreignsettings.findings(site(middlewares="a"), view)
    assert foreignsettings.findings(site(middlewares="a", class_name="steersman"), view)


@pytest.mark.parametrize(
    ("port_name", "options", "tls"),
    [
        ("http", {}, [False]),
        ("https-ui", {}, [True]),
        ("https", {"serversscheme": "http"}, [False]),
        ("ui", {"serversscheme": "https"}, [True]),
        ("ui", {"middlewares": "auth@file"}, []),
    ],
)
def test_a_service_selects_tls_or_closes_the_route(port_name, options, tls):
    metadata = {"annotations": {f"{TRAEFIK_PREFIX}service.{key}": value for key, value in options.items()}}
    service = Service.from_dict({"metadata": metadata, "spec": {"ports": [{"port": 80, "name": port_name}]}})
    (route,) = ingresses.translate(Ingress.from_dict(site())).routes
    backends = Backends(lambda _kind, _key: service).rule(route.rule).route.backends
    assert [backend.tls is not None for backend in backends] == tls


def with_nginx(document, options):
    document["metadata"]["annotations"] |= {
        f"nginx.ingress.kubernetes.io/{key}": value for key, value in options.items()
    }
    document["spec"]["defaultBackend"] = document["spec"]["rules"][0]["http"]["paths"][0]["backend"]
    return Ingress.from_dict(document)


CANARY = {"canary": "true", "canary-weight": "50", "canary-by-header": "x"}


@pytest.mark.parametrize("options", [{"ssl-passthrough": "true"}, {"app-root": "/a", "default-backend": "web"}, CANARY])
@pytest.mark.parametrize("by_service", [False, True])
def test_no_other_annotation_opens_a_closed_route(options, by_service):
    guarded = with_nginx(site(middlewares="" if by_service else "a@file"), options)
    service = Service.from_dict({"metadata": {"annotations": {f"{TRAEFIK_PREFIX}service.middlewares": "a@file"}}})
    other = Ingress.from_dict(site("main")) if options is CANARY else with_nginx(site(), CANARY)
    tables, ports = joining.join(ingresses.translate_all([guarded, other]))
    backends = Backends(lambda _kind, _key: service if by_service else None)
    targets = [backends.rule(entry).route for table in tables.values() for entry in table]
    targets += [chain for port in ports for chain in backends.port(port).chains]
    assert "default/web" not in {backend.service for target in targets for backend in target.backends}
