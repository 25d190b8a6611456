from __future__ import annotations

import pytest
from msgspec.structs import replace

from steersman.types.proxy import HeaderChanges, Route
from steersman_control.admission import proxysettings
from steersman_control.admission.chain import CREATE, Request, View
from steersman_control.ingress import ingresses, joining
from steersman_control.ingress.nginx.globalsettings import GlobalSettings, parse
from steersman_control.registry import REGISTRY
from tests.unit.control.ingress.asking import ingress, rule

CONFIG_MAPS = {"edge/headers": {"X-Frame-Options": "DENY", "X-Start": "t=${msec}"}}


def settings(**data: str) -> GlobalSettings:
    return parse({name.replace("_", "-"): value for name, value in data.items()}, CONFIG_MAPS.get)


def route(cluster: GlobalSettings, path: str = "/", **annotations: str) -> Route:
    return ingresses.translate(ingress(rule(path), **annotations), cluster).routes[0].rule.route


def test_an_annotation_overrides_its_default_but_not_the_blocked_addresses():
    cluster = settings(proxy_body_size="1k", whitelist_source_range="10.0.0.0/8", block_cidrs="10.0.0.1")
    assert (route(cluster).max_body, route(cluster).allowed) == (1024, ("10.0.0.0/8",))
    own = route(cluster, proxy_body_size="0", allowlist_source_range="192.0.2.0/24", denylist_source_range="192.0.2.1")
    assert (own.max_body, own.allowed, own.denied) == (0, ("192.0.2.0/24",), ("192.0.2.1", "10.0.0.1"))


def test_global_authentication_applies_unless_an_ingress_opts_out():
    cluster = settings(global_auth_url="http://auth.security.svc/check", no_auth_locations="/open")
    assert route(cluster).external_auth.backend.service == "security/auth"
    assert route(cluster, auth_url="http://own.default.svc/").external_auth.backend.service == "default/own"
    assert route(cluster, enable_global_auth="false").external_auth is None
    assert route(cluster, "/open/page").external_auth is None


def test_headers_come_from_another_config_map():
    cluster = settings(add_headers="edge/headers", hide_headers="X-Powered-By", proxy_set_headers="edge/missing")
    assert route(cluster).response_headers == HeaderChanges(
        set=(("X-Frame-Options", "DENY"),), remove=("X-Powered-By",)
    )
    assert ["X-Start is ignored" in cluster.problems[0], "does not exist" in cluster.problems[1]] == [True, True]


def test_the_default_certificate_serves_hosts_without_a_secret():
    translated = ingresses.translate(ingress("tls: [{hosts: [a.example]}]\n" + rule("/", host="a.example")))
    _, (_, https) = joining.join([translated], "edge/wildcard")
    assert [chain.certificates for chain in https.chains] == [("edge/wildcard",)] * 2


@pytest.mark.parametrize(
    ("ingress_class", "data", "expected"),
    [
        ("nginx", {}, "max-age=31536000; includeSubDomains"),
        ("nginx", {"hsts": "false"}, ""),
        ("steersman", {}, ""),
        ("steersman", {"hsts": "true", "hsts_max_age": "60", "hsts_include_subdomains": "false"}, "max-age=60"),
    ],
)
def test_hsts_is_a_default_only_for_the_class_nginx(ingress_class, data, expected):
    site = ingress(rule("/"))
    assert (
        settings(**data).hsts_for(replace(site, spec=replace(site.spec, ingress_class_name=ingress_class))) == expected
    )


def written(**data: str):
    metadata = {"name": "ingress-settings", "namespace": "kube-system"}
    values = {name.replace("_", "-"): value for name, value in data.items()}
    request = Request(CREATE, REGISTRY.find(kind="ConfigMap"), {"metadata": metadata, "data": values})
    return proxysettings.validate(request, View(objects=lambda _kind, _namespace: ())), request.warnings


def test_writing_the_config_map_warns_of_each_key_that_has_no_effect():
    refusal, warnings = written(use_gzip="true", proxy_body_size="big", worker_processes="4", hsts="true")
    assert refusal is None
    assert [warning.split()[3].rstrip(":") for warning in warnings] == ["use-gzip", "proxy-body-size"]


@pytest.mark.parametrize("key", ["proxy_real_ip_cidr", "block_cidrs", "whitelist_source_range", "global_auth_url"])
def test_a_config_map_that_would_close_all_ingresses_is_refused(key):
    assert key.replace("_", "-") in written(**{key: "10.0.0.0/33"})[0].message
    assert route(settings(**{key: "10.0.0.0/33"})).status == 503
