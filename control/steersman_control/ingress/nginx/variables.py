"""nginx's variables in the values of annotations.

Variables that depend only on the Ingress, such as $namespace, are expanded here. Request variables are normalized to
${name}, and `node/steersman_node/envoy/routescript.lua` expands them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from steersman_control.ingress.nginx.values import Annotations

VARIABLE: Final = re.compile(r"\$(?:\{(\w+)\}|([0-9])|(\w+))", re.ASCII)
HOSTS: Final = ("${host}", "${http_host}", "${best_http_host}")
OF_REQUESTS: Final = frozenset(
    (
        "scheme",
        "pass_access_scheme",
        "host",
        "best_http_host",
        "server_port",
        "pass_port",
        "remote_addr",
        "request_method",
        "request_uri",
        "escaped_request_uri",
        "uri",
        "args",
        "query_string",
        "is_args",
        "req_id",
        "request_id",
    )
)
FAMILIES: Final = ("http_", "arg_", "cookie_")  # followed by the name of a header, query parameter or cookie


def names(text: str) -> set[str]:
    """Return the variables in a text. A group of a regular expression has a digit as its name."""
    return {_name(variable) for variable in VARIABLE.finditer(text)}


def expand(text: str, values: Mapping[str, str]) -> str:
    """Expand the given variables, and normalize the others to ${name}."""
    return VARIABLE.sub(lambda variable: values.get(_name(variable), f"${{{_name(variable)}}}"), text)


def template(
    reader: Annotations, name: str, constants: Mapping[str, str], *, groups: bool = False, refuse: bool = False
) -> str:
    """Read an annotation that may contain request variables, and with `groups` also $1 to $9.

    Return "" if the annotation is invalid.
    """
    text = expand(reader.text(name, refuse=refuse), constants)
    for variable in sorted(names(text)):
        if variable not in OF_REQUESTS and not variable.startswith(FAMILIES) and not (groups and variable.isdigit()):
            reader.invalid(name, f"using the unsupported variable ${variable}", refuse=refuse)
            return ""
    return text


def _name(variable: re.Match[str]) -> str:
    return (variable[1] or variable[2] or variable[3]).lower()
