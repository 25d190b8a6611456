"""CORS as ingress-nginx does it: with response headers on every response, and without Envoy's filter."""

from __future__ import annotations

import re
from collections.abc import Iterator

from steersman.types.proxy import CrossOrigin, TextMatch
from steersman_node.envoy.api import core_pb2


def allowed_origin(policy: CrossOrigin) -> TextMatch:
    """The condition on a request's origin. A wildcard stands for one label."""
    patterns = (re.escape(origin).replace(r"\*", "[-a-z0-9]+") for origin in policy.origins)
    return TextMatch(name="origin", value=f"(?i){'|'.join(patterns)}", kind="regex")


def headers(policy: CrossOrigin) -> Iterator[core_pb2.HeaderValueOption]:
    """The response headers for an allowed origin. They replace the backend's own."""
    fixed = {
        "allow-credentials": "true" if policy.credentials else "",
        "allow-methods": ", ".join(policy.methods),
        "allow-headers": ", ".join(policy.headers),
        "expose-headers": ", ".join(policy.exposed),
        "max-age": str(policy.max_age),
    }
    values = {name: value.replace("%", "%%") for name, value in fixed.items() if value}
    values["allow-origin"] = "*" if policy.origins == ("*",) else "%REQ(ORIGIN)%"
    option = core_pb2.HeaderValueOption
    for name, value in values.items():
        header = core_pb2.HeaderValue(key=f"access-control-{name}", value=value)
        yield option(header=header, append_action=option.OVERWRITE_IF_EXISTS_OR_ADD)
