from __future__ import annotations

import re

import pytest

from steersman.types import ObjectMeta
from steersman.types.proxy import (
    Backend,
    HashBy,
    HeaderChanges,
    PathMatch,
    ProxyHost,
    RateLimit,
    Redirect,
    RequestMatch,
    Retries,
    Rewrite,
    Route,
    TextMatch,
)
from steersman_node.envoy import routes
from steersman_node.envoy.api import route_pb2

WEB = Backend(service="default/web", port="80")


def made(**fields) -> list[route_pb2.Route]:
    route = Route(name="ingress/default/a.b", **{"backends": (WEB,), **fields})
    return list(routes.virtual_host(ProxyHost(metadata=ObjectMeta(name="a.example"), routes=(route,))).routes)


# The examples of the Gateway API's documentation of ReplacePrefixMatch.
@pytest.mark.parametrize(
    ("path", "matched", "put", "expected"),
    [
        ("/foo/bar", "/foo", "/xyz", "/xyz/bar"),
        ("/foo/bar", "/foo", "/xyz/", "/xyz/bar"),
        ("/foo/bar", "/foo/", "/xyz", "/xyz/bar"),
        ("/foo/bar", "/foo/", "/xyz/", "/xyz/bar"),
        ("/foo", "/foo", "/xyz", "/xyz"),
        ("/foo/", "/foo", "/xyz", "/xyz/"),
        ("/foo/bar", "/foo", "", "/bar"),
        ("/foo/", "/foo", "", "/"),
        ("/foo", "/foo", "", "/"),
        ("/foo/", "/foo", "/", "/"),
        ("/foo", "/foo", "/", "/"),
        ("/bar", "/", "/xyz", "/xyz/bar"),
    ],
)
def test_prefixes_are_replaced_as_documented(path, matched, put, expected):
    rewrite = routes.replaced_prefix(PathMatch(value=matched), put)
    assert re.sub(rewrite.pattern.regex, rewrite.substitution, path) == expected


def test_paths_by_elements_and_headers():
    match = RequestMatch(
        path=PathMatch(value="/a"),
        method="GET",
        headers=(TextMatch(name="x", value="1"), TextMatch(name="y", kind="present", inverted=True)),
        query=(TextMatch(name="q", value="a.*", kind="regex"),),
    )
    [route] = made(match=match)
    assert route.match.path_separated_prefix == "/a"
    assert [header.name for header in route.match.headers] == ["x", "y", ":method"]
    assert route.match.query_parameters[0].string_match.safe_regex.regex == "a.*"
    assert made()[0].match.prefix == "/"


def test_weights_and_a_reference_that_leads_nowhere():
    canary = Backend(service="default/canary", port="80", weight=3, request_headers=HeaderChanges(set=(("x", "100%"),)))
    [route] = made(backends=(WEB, canary, Backend()))
    shares = [(one.name, one.weight.value) for one in route.route.weighted_clusters.clusters]
    assert shares == [("default/web:80", 1), ("default/canary:80", 3), ("nowhere", 1)]
    assert route.route.weighted_clusters.clusters[1].request_headers_to_add[0].header.value == "100%%"
    assert route.route.cluster_not_found_response_code == route_pb2.RouteAction.INTERNAL_SERVER_ERROR
    assert made(backends=(Backend(service="default/web", weight=0),))[0].direct_response.status == 500


def test_only_what_no_backend_has_seen_is_tried_again():
    assert made()[0].route.retry_policy.retry_on == "connect-failure,refused-stream,reset-before-request"
    policy = made(retries=Retries(attempts=2, codes=(503,)))[0].route.retry_policy
    assert (policy.num_retries.value, list(policy.retriable_status_codes)) == (2, [503])


def test_a_redirect_keeps_what_it_does_not_name():
    [route] = made(redirect=Redirect(scheme="https", code=308))
    assert route.redirect.scheme_redirect == "https"
    assert not route.redirect.HasField("path_redirect")
    assert not route.stat_prefix, "no backend answers, so there is nothing to count"


def test_a_body_that_is_too_large_is_refused_first():
    refusal, route = made(max_body=1000)
    assert refusal.direct_response.status == 413
    assert refusal.match.headers[0].range_match.start == 1001
    assert route.route.cluster == "default/web:80"


def test_filters_are_switched_on_by_the_routes_that_need_them():
    assert not made()[0].typed_per_filter_config
    [route] = made(
        allowed=("10.0.0.0/8",),
        limits=(RateLimit(requests=1),),
        hash_by=(HashBy(kind="address"),),
        rewrite=Rewrite(path="/"),
    )
    assert set(route.typed_per_filter_config) == {"envoy.filters.http.rbac", "envoy.filters.http.local_ratelimit"}


def test_names_fit_into_metrics():
    host = routes.virtual_host(ProxyHost(metadata=ObjectMeta(name="a.example"), routes=()))
    assert (host.name, list(host.domains), made()[0].stat_prefix) == ("a_example", ["a.example"], "ingress/default/a_b")
