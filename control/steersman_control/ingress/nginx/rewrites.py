"""The annotations that change a request's URL or redirect it: `rewrite-target`, `app-root` and the redirects."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from steersman.types.proxy import Redirect, Rewrite, Route
from steersman_control.ingress.expressions import group_count
from steersman_control.ingress.nginx import variables
from steersman_control.ingress.nginx.values import Annotations, split_url

OWN_ORIGIN: Final = "${scheme}://${http_host}"
URL: Final = re.compile(r"(https?|\$\{scheme\})://([^/?#]{1,1000}?)(?::([0-9]{1,5}))?((?:[/?#]|\$\{\d\}).*)?")
GROUP: Final = re.compile(r"\$\{([0-9])\}")
# Matches a target's reference to the request's query, which is kept anyway.
OWN_QUERY: Final = re.compile(r"(\$\{is_args\}|\?)\$\{(args|query_string)\}\??$")


def redirect(reader: Annotations, constants: Mapping[str, str]) -> Redirect | None:
    """Return the temporary redirect, or else the permanent one. The request's path and query are not appended."""
    redirects = []
    for kind, default, highest in (("temporal", 302, 307), ("permanent", 301, 308)):
        name = f"{kind}-redirect"
        url, code = variables.template(reader, name, constants), reader.number(f"{name}-code", default)
        if not 300 <= code <= highest:
            reader.invalid(f"{name}-code", f"not between 300 and {highest}")
            code = default
        if url and (parsed := _redirect_to(url, code)):
            redirects.append(parsed)
        elif url:
            reader.invalid(name, "not a valid URL")
    return next(iter(redirects), None)


def app_root(reader: Annotations) -> Redirect | None:
    path = variables.template(reader, "app-root", {})
    if path and not path.startswith("/"):
        reader.invalid("app-root", "not a path that begins with /")
        return None
    return Redirect(path=path, location=OWN_ORIGIN + path) if path else None


def target(reader: Annotations, constants: Mapping[str, str]) -> str:
    """Return the `rewrite-target`. It can have groups of the path or variables of the request, but not both."""
    text = variables.template(reader, "rewrite-target", constants, groups=True)
    url = URL.fullmatch(text)
    if not GROUP.search(text):
        return text
    text = OWN_QUERY.sub("", text)
    path = OWN_QUERY.sub("", url[4] or "") if url else text
    if url and "$" in url[2] and url[2] not in variables.HOSTS:
        reader.invalid("rewrite-target", "using a variable in its host, where only $host is supported")
    elif others := [name for name in sorted(variables.names(path)) if not name.isdigit()]:
        reader.invalid("rewrite-target", f"using ${others[0]} together with groups such as $1, which is not supported")
    elif "?" in path and "${9}" in path:
        reader.invalid("rewrite-target", "using $9 together with a query, which is not supported")
    else:
        return text
    return ""


def rewritten(route: Route, text: str) -> Route:
    """Apply a `rewrite-target` to a route whose path is a regular expression. A full URL turns it into a redirect."""
    pattern, url = f"^(?i){route.match.path.value}$", URL.fullmatch(text)
    if not GROUP.search(text):
        if url is not None:
            return replace(route, redirect=_redirect_to(_with_query(text), 302) or Redirect(location=text))
        if variables.names(text):
            return replace(route, rewrite=Rewrite(uri=_with_query(text)))
    if url is None:
        return replace(route, rewrite=Rewrite(path=_substitution(text, pattern), pattern=pattern))
    scheme, host = ("" if "$" in part else part for part in (url[1], url[2]))
    path = _substitution(url[4] or "", pattern)
    return replace(
        route, redirect=Redirect(scheme=scheme, host=host, port=int(url[3] or 0), path=path, pattern=pattern)
    )


def _redirect_to(url: str, code: int) -> Redirect | None:
    """Return a redirect to exactly this URL. The proxy uses `location`, and `steer why` the parts."""
    parts = split_url(url.partition("$")[0].rstrip(":"))
    if parts is None or (parts.scheme and not parts.hostname and "$" not in url):
        return None
    path = "" if "$" in url else (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    location = OWN_ORIGIN + url if url.startswith("/") else url
    return Redirect(
        scheme=parts.scheme, host=parts.hostname or "", port=parts.port or 0, path=path, code=code, location=location
    )


def _with_query(text: str) -> str:
    """Append the request's query to a target as nginx does, unless the target ends with a question mark."""
    if text.endswith("?"):
        return text[:-1]
    if "?" in text:
        return text + "${and_args}"
    return text if text.endswith(("${request_uri}", "${args}")) else text + "${is_args}${args}"


def _substitution(text: str, pattern: str) -> str:
    r"""Convert nginx's group references ($1) to RE2's (\1). A group that the expression lacks is empty."""
    groups = group_count(pattern)
    escaped = text.replace("\\", r"\\")
    return GROUP.sub(lambda group: rf"\{group[1]}" if int(group[1]) <= groups else "", escaped) or "/"
