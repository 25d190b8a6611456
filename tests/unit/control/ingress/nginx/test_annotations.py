"""What each annotation of ingress-nginx does to a request. Keyword arguments name annotations, with _ for -."""

from __future__ import annotations

import pytest

from steersman.types.proxy import HashBy, RateLimit, Rewrite, Route
from tests.unit.control.ingress.asking import Proxies, ingress, rule, service_of

URL = "http://a.example/"
PATH_WITH_GROUPS = "/something(/|$)(.*)"


def proxies_for(path: str = "/", host: str = "a.example", **annotations: str) -> Proxies:
    """Return the proxies of one Ingress, which routes a path to the Service `web`."""
    return Proxies(ingress(rule(path, "ImplementationSpecific", host=host), **annotations))


def route_with(**annotations: str) -> Route:
    """Return the route of a request for `URL`."""
    return proxies_for(**annotations).ask(URL)


def problems_with(**annotations: str) -> tuple[str, ...]:
    """Return the problems that are reported as events of the Ingress."""
    return proxies_for(**annotations).translated[0].problems


# --- rewrites and redirects ---


def test_rewrite_target_uses_the_groups_of_the_path():
    route = proxies_for(PATH_WITH_GROUPS, rewrite_target="/$2").ask("http://a.example/something/new")
    assert route.rewrite == Rewrite(path=r"/\2", pattern=r"^(?i)(?:/something(/|$)(.*)).*$")


def test_rewrite_target_makes_the_path_a_regular_expression():
    assert proxies_for(PATH_WITH_GROUPS, rewrite_target="/$2").ask("http://a.example/somethingelse") is None


def test_the_minimal_ingress_of_the_kubernetes_documentation_works():
    proxies = proxies_for("/testpath", host="", rewrite_target="/")
    route = proxies.ask("http://any.example/testpath")
    assert service_of(route) == "web"
    assert route.rewrite.path == "/"
    assert proxies.translated[0].problems == ()


def test_an_invalid_regular_expression_is_reported_and_other_paths_are_served():
    invalid_rule = rule("/a(?<=b)", host="a.example")
    valid_rule = rule("/ok", host="a.example").removeprefix("rules:\n")
    proxies = Proxies(ingress(invalid_rule + valid_rule, use_regex="true"))
    assert service_of(proxies.ask("http://a.example/ok")) == "web"
    assert "'/a(?<=b)' is ignored" in proxies.translated[0].problems[0]


def test_force_ssl_redirect_redirects_to_https():
    assert route_with(force_ssl_redirect="true").redirect.scheme == "https"


def test_permanent_redirect_keeps_the_query_of_its_url():
    assert route_with(permanent_redirect="https://new.example/here?x=1").redirect.path == "/here?x=1"


def test_temporal_redirect_returns_302():
    assert route_with(temporal_redirect="/maintenance").redirect.code == 302


def test_app_root_redirects_the_root_path():
    assert route_with(app_root="/app").redirect.path == "/app"


def test_from_to_www_redirect_redirects_the_other_host_name():
    redirect = proxies_for(from_to_www_redirect="true").ask("http://www.a.example/x").redirect
    assert (redirect.host, redirect.code) == ("a.example", 308)


# --- backends ---


def test_ssl_passthrough_leaves_tls_to_the_backend():
    proxies = Proxies(ingress(rule("/", host="a.example"), ssl_passthrough="true"))
    chain = next(chain for chain in proxies.port(443).chains if chain.server_names)
    assert not chain.tls
    assert chain.backends[0].service == "default/web"


@pytest.mark.parametrize(
    ("annotation", "protocol", "uses_tls"),
    [
        ("HTTP", "", False),
        ("HTTPS", "", True),
        ("GRPC", "http2", False),
        ("GRPCS", "http2", True),
    ],
)
def test_backend_protocol_selects_http2_and_tls(annotation, protocol, uses_tls):
    (backend,) = route_with(backend_protocol=annotation).backends
    assert backend.protocol == protocol
    assert (backend.tls is not None) == uses_tls


def test_cookie_affinity_makes_sessions_sticky():
    route = route_with(affinity="cookie", session_cookie_name="where", session_cookie_max_age="60")
    assert route.hash_by == (HashBy(kind="cookie", name="where", ttl=60.0, path="/"),)
    assert route.backends[0].sticky


def test_upstream_hash_by_hashes_headers_and_query_parameters():
    route = route_with(upstream_hash_by="$http_x_user$arg_id")
    assert route.hash_by == (HashBy(kind="header", name="x-user"), HashBy(kind="query", name="id"))


# --- limits ---


def test_proxy_body_size_limits_the_request():
    assert route_with(proxy_body_size="8m").max_body == 8 << 20


def test_timeouts_are_seconds_with_or_without_a_unit():
    route = route_with(proxy_read_timeout="3600", proxy_connect_timeout="2s")
    assert route.idle_timeout == 3600.0
    assert route.backends[0].connect_timeout == 2.0


def test_limit_rps_allows_a_burst():
    assert route_with(limit_rps="5").limits == (RateLimit(requests=5, burst=21),)


def test_limit_connections_limits_the_route():
    assert route_with(limit_connections="3").max_connections == 3


# --- canaries ---


def proxies_with_canary(**annotations: str) -> Proxies:
    """Return the proxies of an Ingress for the Service `web`, and of its canary for the Service `canary`."""
    primary = ingress(rule("/", host="a.example"), "primary")
    canary = ingress(rule("/", service="canary", host="a.example"), "canary", canary="true", **annotations)
    return Proxies(primary, canary)


def weights(route: Route) -> dict[str, int]:
    return {backend.service: backend.weight for backend in route.backends}


def test_canary_weight_splits_the_requests():
    route = proxies_with_canary(canary_weight="30").ask(URL)
    assert weights(route) == {"default/web": 70, "default/canary": 30}


def test_canary_by_header_overrides_the_weight():
    proxies = proxies_with_canary(canary_by_header="x-canary", canary_weight="30")
    assert weights(proxies.ask(URL, x_canary="always")).keys() == {"default/canary"}
    assert weights(proxies.ask(URL, x_canary="never")).keys() == {"default/web"}
    assert weights(proxies.ask(URL)).keys() == {"default/web", "default/canary"}


@pytest.mark.parametrize(("user", "service"), [("ann", "canary"), ("bob", "web")])
def test_canary_by_header_value_selects_only_that_value(user, service):
    proxies = proxies_with_canary(canary_by_header="x-user", canary_by_header_value="ann")
    assert service_of(proxies.ask(URL, x_user=user)) == service


def test_canary_by_cookie_finds_its_cookie_among_others():
    proxies = proxies_with_canary(canary_by_cookie="try")
    assert service_of(proxies.ask(URL, cookie="a=b; try=always")) == "canary"


# --- access control ---


def test_auth_url_asks_a_service_of_the_cluster():
    auth = route_with(auth_url="http://auth.security.svc.cluster.local/check?a=1").external_auth
    assert (auth.backend.service, auth.backend.port) == ("security/auth", "80")
    assert auth.path == "/check?a=1"


def test_auth_url_on_the_requests_own_host_asks_the_proxy():
    assert route_with(auth_url="https://$host/oauth2/auth").external_auth.backend.address == "127.0.0.1:443"


def test_external_authentication_has_a_sign_in_page_and_forwards_headers():
    route = route_with(
        auth_url="http://auth.security.svc.cluster.local/check",
        auth_signin="https://$host/start",
        auth_response_headers="X-User, X-Groups",
    )
    assert route.external_auth.signin == "https://${host}/start"
    assert route.external_auth.forward == ("X-User", "X-Groups")


def test_enable_cors_allows_the_listed_origins_with_credentials():
    cors = route_with(enable_cors="true", cors_allow_origin="https://a.example, https://*.b.example").cors
    assert cors.origins == ("https://a.example", "https://*.b.example")
    assert cors.credentials


def test_cors_allow_origin_has_no_effect_without_enable_cors():
    assert route_with(cors_allow_origin="*").cors is None


def test_whitelist_source_range_allows_ranges_and_addresses():
    assert route_with(whitelist_source_range="10.0.0.0/8, 192.0.2.1").allowed == ("10.0.0.0/8", "192.0.2.1")


@pytest.mark.parametrize(
    "annotations",
    [
        {"whitelist_source_range": "10.0.0.0/8, office"},
        {"auth_tls_secret": "default/ca"},
        {"auth_type": "digest"},
        {"auth_type": "basic", "auth_secret": "other/users"},
        {"configuration_snippet": "deny all;"},
    ],
)
def test_invalid_or_unsupported_access_control_returns_503_and_is_reported(annotations):
    assert route_with(**annotations).status == 503
    assert problems_with(**annotations)


# --- other problems ---


def test_other_invalid_or_unsupported_annotations_are_reported_and_the_route_is_served():
    annotations = {"mirror_target": "https://test.example", "proxy_buffering": "off", "proxy_read_timeout": "soon"}
    assert service_of(route_with(**annotations)) == "web"
    assert problems_with(**annotations) == (
        (
            "annotation nginx.ingress.kubernetes.io/proxy-read-timeout: 'soon' is not a duration "
            "such as 60 or 60s; the value is ignored"
        ),
        "annotation nginx.ingress.kubernetes.io/mirror-target is not supported",
    )


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("auth_url", "https://[x"),
        ("auth_url", "http://a:x"),
        ("permanent_redirect", "https://[P]s"),
        ("temporal_redirect", "http://a:99999"),
        ("limit_rps", "²"),
        ("permanent_redirect", "https://a.example/$geoip_country"),
        ("rewrite_target", "/$1/$http_x_user"),
        ("upstream_vhost", "$remote_addr"),
        ("backend_protocol", "AUTO_HTTP"),
        ("cors_allow_origin", "https://a.example/"),
        ("enable_access_log", "false"),
        ("proxy_read_timeout", "9" * 5000),
        ("proxy_body_size", "9" * 6000),
    ],
    ids=lambda text: text[:20],
)
def test_an_unusable_value_is_reported_with_its_annotation(name, value):
    (problem,) = problems_with(**{name: value})
    assert name.replace("_", "-") in problem


def test_an_unsupported_feature_that_is_switched_off_is_not_reported():
    annotations = {"enable_modsecurity": "false", "satisfy": "all", "session_cookie_name": "unused"}
    assert service_of(route_with(**annotations)) == "web"
    assert problems_with(**annotations) == ()
