"""Configures `routescript.lua`, which handles the authentication, redirects and rewrites that Envoy's routes lack."""

from __future__ import annotations

import re
from collections.abc import Iterator
from importlib import resources as files
from typing import Final

from google.protobuf.any_pb2 import Any as Packed
from google.protobuf.wrappers_pb2 import BoolValue

from steersman.types.proxy import Route
from steersman_node.envoy import basicauth
from steersman_node.envoy.api import core_pb2, lua_pb2
from steersman_node.envoy.clusters import PASSWORDS, cluster_name
from steersman_node.envoy.resources import packed, struct

NAME: Final = "authentication"  # do not change: routes from older agents refer to this name
SOURCE: Final = files.files("steersman_node.envoy").joinpath("routescript.lua").read_text()


def filter_config() -> Packed:
    """Return the Lua filter's configuration.

    The route cache is kept, because a changed header must not select another route whose filters have not run.
    """
    script = core_pb2.DataSource(inline_string=SOURCE)
    return packed(lua_pb2.Lua(source_codes={NAME: script}, clear_route_cache=BoolValue(value=False)))


def for_route(route: Route) -> Packed | None:
    """Return the script's settings for a route, or None if the route does not need the script."""
    redirect, rewrite = route.redirect, route.rewrite
    settings: dict[str, object] = {}
    if auth_requests := list(_auth_requests(route)):
        settings["questions"] = auth_requests
    if redirect is not None and redirect.location:
        settings |= {"location": redirect.location, "status": str(redirect.code)}
    elif redirect is not None and redirect.scheme and not redirect.host and not redirect.port:
        settings["default_port"] = True
    if rewrite is not None and rewrite.uri:
        settings["uri"] = rewrite.uri
    if target := adds_query(route):
        settings["query"] = "drop" if target.endswith("?") else "move"
    return packed(lua_pb2.LuaPerRoute(name=NAME, filter_context=struct(settings))) if settings else None


def adds_query(route: Route) -> str:
    """Return the target path of a route's regex redirect or rewrite if it contains a query string, or else ""."""
    change = route.redirect or route.rewrite
    return change.path if change is not None and change.pattern and "?" in change.path else ""


def with_moved_query(pattern: str, target: str) -> tuple[str, str]:
    r"""Adapt a regex substitution to a path that the script has prefixed with the request's query: "&a=1 /path".

    Envoy would append the request's query with a second question mark. Instead, the new first group captures that
    query, and the substitution appends it to the target's query.

    >>> with_moved_query("^/(.*)$", r"/index.php?page=\1")
    ('^(\\S*) /(.*)$', '/index.php?page=\\2\\1')
    """
    shifted = re.sub(r"\\(.)", lambda escape: rf"\{int(escape[1]) + 1}" if escape[1].isdigit() else escape[0], target)
    return rf"^(\S*) {pattern.removeprefix('^')}", shifted.removesuffix("?") + r"\1"


def _auth_requests(route: Route) -> Iterator[dict[str, object]]:
    """Yield the authentication subrequests that must succeed before a request is forwarded."""
    if route.basic_auth is not None:
        path = basicauth.check_path(route.basic_auth)
        yield _auth_request(PASSWORDS, "agent", path) | {"passwords": True}
    if (auth := route.external_auth) is not None:
        yield _auth_request(cluster_name(auth.backend), auth.host, auth.path) | {
            "method": auth.method,
            "signin": auth.signin,
            "parameter": auth.signin_parameter,
            "forward": [name.lower() for name in auth.forward],
            "redirect": auth.request_redirect,
            "sets_authorization": "authorization" in map(str.lower, auth.forward),
            "always": auth.always_set_cookie,
        }


def _auth_request(cluster: str, host: str, path: str) -> dict[str, object]:
    return {"cluster": cluster, "host": host, "path": path, "method": "GET", "signin": "", "forward": []}
