"""The Ingresses and requests of the comparison. Each host has one subject.

A request's `differs` names a difference that docs/reference/ingress-nginx.md or `steersman_control.ingress.nginx` lists.
Its `report` is the public bug report that it was written after.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Site:
    """An Ingress with one path."""

    host: str
    path: str
    path_type: str
    service: str
    tls: bool
    annotations: Mapping[str, str]


@dataclass(frozen=True)
class Request:
    host: str
    target: str = "/"
    headers: tuple[str, ...] = ()
    method: str = "GET"
    version: str = "1.1"
    body: bytes = b""
    tls: bool = False
    source: str = "127.0.0.1"
    preface: str = ""  # a PROXY protocol header
    differs: str = ""
    report: str = ""

    def encode(self) -> bytes:
        lines = [f"{self.method} {self.target} HTTP/{self.version}", *([f"Host: {self.host}"] if self.host else [])]
        body = self.body
        if CHUNKED in self.headers:
            body = b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)
        elif body:
            lines.append(f"Content-Length: {len(body)}")
        return "\r\n".join([*lines, *self.headers, "", ""]).encode() + body

    def __str__(self) -> str:
        url = f"{'https' if self.tls else 'http'}://{self.host}{self.target[:60]}"
        return f"{self.method} {url} HTTP/{self.version} {' | '.join(self.headers)[:100]} {self.report}".rstrip()


@dataclass
class Scenario:
    """Ingresses that are served together, with the global `settings`."""

    settings: Mapping[str, str] = field(default_factory=dict)
    sites: list[Site] = field(default_factory=lambda: [Site("ready.test", "/", "Prefix", "web", False, {})])
    requests: list[Request] = field(default_factory=list)

    def site(
        self, host: str, path: str = "/", kind: str = "", service: str = "web", *, tls: bool = False, **values: str
    ) -> None:
        """Add an Ingress, which the next requests are for. Annotations have _ for -."""
        annotations = {name.replace("_", "-"): value for name, value in values.items()}
        self.sites.append(Site(f"{host}.test", path, kind or "ImplementationSpecific", service, tls, annotations))

    def ask(self, targets: str = "/", *headers: str, host: str | None = None, **options: object) -> None:
        """Add a request for each of the targets, which spaces separate."""
        host = self.sites[-1].host if host is None else host
        self.requests += [Request(host, target, headers, **options) for target in targets.split()]


CHUNKED = "Transfer-Encoding: chunked"
ANN = "Authorization: Basic " + b64encode(b"ann:secret").decode()
BASIC = {"auth_type": "basic", "auth_secret": "users", "auth_realm": "Shop"}
GUARD = "http://guard.default.svc.cluster.local/check"
ORIGIN = "Origin: https://shop.example"
NGINX = "kubernetes/ingress-nginx"
REMOTE = "192.0.2.9"  # a client that is not on the loopback network; the script adds this address
NORMALIZED = "paths are normalized"
ACCEPTS_MORE = "Envoy accepts more"


def _plain_requests(case: Scenario) -> None:
    case.site("plain")
    case.ask("/ /a /a/ /A.html /a?b=1&c /a? /?? /?a=%zz /%C3%A9 /a%20b /a+b /a;v=1 /a,b /a:b /a@b /~a /a=b&c")
    case.ask(
        '//a /a//b /a%2Fb /a%2fb /http://b.test/c /a%25b /a%3Fb /a%23b /a[0] /?a[]=1 /?a={b} /?a=b|c /?a="b" /?a=<b>'
    )
    case.ask("/a'b /a(b) /a*b /a$b /a!b /.a /a..b /... /?a=/../b /?a=\\ http://plain.test/a")
    case.ask("/" + "a" * 7000 + " /?" + "a" * 7000)
    case.ask("/a/../b /a/./b /a/%2e%2e/b /a\\b /a|b /a^b /a{b} /%41 /%7E", differs=NORMALIZED)
    case.ask("/?q=é /é /a#b", differs="invalid URLs are rejected")
    case.ask("/../a /%zz /" + "a" * 9000, differs=ACCEPTS_MORE)
    case.ask("/%00")
    methods = "HEAD POST PUT DELETE PATCH OPTIONS PROPFIND MKCOL REPORT PURGE BAN LIST M-SEARCH MKCALENDAR"
    for method in methods.split():
        case.ask(method=method)
        case.ask(method=method, body=b"body")
    case.ask("/", "Content-Type: text/plain", method="QUERY", body=b"body")
    case.ask(method="TRACE", differs=ACCEPTS_MORE)
    for host in ("PLAIN.test", "plain.test:80", "plain.test:8080", "unknown.test", "127.0.0.1", "[::1]", ""):
        case.ask(host=host)
    case.ask(host="plain.test.", differs="the trailing dot is removed")
    case.ask(version="1.0")
    case.ask(version="1.0", host="")
    case.ask("/", "Connection: keep-alive", version="1.0", method="POST", body=b"body")
    case.ask(tls=True)
    case.ask("/", CHUNKED, method="POST", body=b"x" * 5000)
    case.ask("/", "Expect: 100-continue", method="PUT", body=b"body")
    case.ask(method="POST", body=b"x" * 1_100_000, differs="no default body size")


def _headers(case: Scenario) -> None:
    case.site("headers")
    for header in (
        "X-Forwarded-For: 198.51.100.7",
        "X-Forwarded-Proto: https",
        "X-Forwarded-Host: b.test",
        "X-Forwarded-Port: 1",
        "X-Real-IP: 198.51.100.7",
        "X-Scheme: https",
        "X-Forwarded-Scheme: https",
        "X-Original-Forwarded-For: 10.0.0.1",
        "X-Request-ID: order-17",
        "Proxy: http://b.test",
        "Forwarded: for=198.51.100.7",
        "Via: 1.1 b",
        "X-Empty:",
        "X-Name: é",
        "X-Tab: a\tb",
        "X-Large: " + "a" * 7000,
        "Cookie: a=1; b=2",
        "Range: bytes=0-1",
        "Keep-Alive: 5",
        "Accept-Encoding: gzip",
        "Authorization: Bearer a",
        "Connection: close",
        "If-None-Match: *",
    ):
        case.ask("/", header)
    case.ask("/", "Cookie: a=1", "Cookie: b=2", "X-Twice: 1", "X-Twice: 2")
    case.ask("/", *(f"X-{number}: 1" for number in range(300)))
    case.ask("/", "X-Large: " + "a" * 20_000, differs=ACCEPTS_MORE, report="kubernetes-sigs/headlamp#1832")
    case.ask("/", "api_key: 1", differs="underscores are kept")
    for protocol, method, report in (
        ("websocket", "GET", ""),
        ("SPDY/3.1", "POST", "envoyproxy/gateway#5276"),
        ("tailscale-control-protocol", "POST", "pomerium/pomerium#6201"),
    ):
        upgrade = f"Upgrade: {protocol}"
        case.ask("/", "Connection: Upgrade", upgrade, f"X-Reply: 101|{upgrade}", method=method, report=report)
    case.ask("/", "Connection: Upgrade", "Upgrade: TLS/1.2", report="istio/istio#53239")
    for status in ("201", "204", "206", "304", "400", "401", "404", "418", "429", "500", "502", "503", "599", "close"):
        case.ask("/", f"X-Reply: {status}")
    for reply in (
        "302|Location: /b",
        "301|Location: http://web:8001/",
        "200|Set-Cookie: a=1|Set-Cookie: b=2",
        "200|x_a: é",
    ):
        case.ask("/", f"X-Reply: {reply}")
    case.ask("/", "X-Reply: 200" + "|Link: </a>" * 150)
    case.site("down", service="down")
    case.ask()
    case.site("flaky", service="flaky", proxy_next_upstream="error timeout http_503")
    case.ask("/", "X-Reply: 503", method="POST", body=b"order")


def _paths(case: Scenario) -> None:
    case.site("paths")
    case.site("paths", "/prefix", "Prefix", "other")
    case.site("paths", "/exact", "Exact", "other")
    case.site("paths", "/text", service="other")
    case.site("paths", "/café", "Prefix", "other")
    case.ask(
        "/prefix /prefix/ /prefix/a /prefixed /Prefix /prefix?a /prefix;a /exact /exact/ /exact?a /text /texts /text/a"
    )
    case.ask("//prefix /prefix//a /prefix%2Fa /%2Fprefix //exact //texts /caf%C3%A9/a")
    case.ask("/%70refix", differs=NORMALIZED)
    case.site("paths", "/slash/", service="other")
    case.ask("/slash/ /slash/a")
    case.ask("/slash", differs="no redirect to a trailing slash")
    case.site("*.wild")
    for host in ("a.wild.test", "A.WILD.test", "a.wild.test:80", "a.b.wild.test", "wild.test"):
        case.ask(host=host)
    case.site("regex", "/v1/orders/[0-9a-f-]{36}/items", use_regex="true")
    case.site("regex", r"/files/.*\.(png|jpg)$", use_regex="true")
    case.site("regex", "/v[0-9]+", service="other")
    case.site("regex", "/plain", "Prefix", "other")
    case.site("regex", "/exact", "Exact", "other")
    case.ask(
        f"/v1/orders/{'0' * 36}/items /v1/orders/1/items /v2x /files/a.png /files/a.png?b /files/a.pngs //files/a.png /"
    )
    case.ask("/V1 /FILES/a.PNG", report=f"{NGINX}#3942")
    case.ask("/plainly /PLAIN /exact/a", report=f"{NGINX}#8425")
    case.ask("/%66iles/a.png /files/a%2Epng", differs=NORMALIZED)
    case.site("ahead", "/api/((?!internal).*)", use_regex="true", rewrite_target="/$1")
    case.site("ahead", r"/v[0-9]+/(?!a$|.*\.php)", use_regex="true")
    case.site("ahead", "/with/(?=[a-c])[a-z]+", use_regex="true")
    case.site("ahead", "/never/((?!secret).)*$", use_regex="true")
    case.ask(
        "/api/x /api/internal /api/Internal/a /api//internal /api/%69nternal /api/x/internal /api/x?internal /api/"
    )
    case.ask("/v12/a /v12/a?b /v12/ab /v1/b.php /v1/b?c.php /with/b /with/d /never/a /never/a/secret/b /never/a?secret")


def _rewrites(case: Scenario) -> None:
    for number, (path, target, report) in enumerate(
        (
            ("/app(/|$)(.*)", "/$2", ""),
            ("/app", "/", f"{NGINX}#1962"),
            ("/", "/", f"{NGINX}#294"),
            ("/app", "/$1", ""),
            ("/app/?(.*)", "/v2/$1/end", ""),
            ("/(app)/?(.*)", "/$2?brand=$1", "envoyproxy/gateway#9016"),
            ("/app/?(.*)", "/$1?", f"{NGINX}#6772"),
            ("/app", "/index.php?a=1", ""),
            ("/app", "/v2$uri", ""),
            ("/app/?(.*)", "https://new.test/site/$1", "traefik/traefik#12991"),
            ("/app/?(.*)", "$scheme://$host/$1?from=app", ""),
            ("/app", "https://new.test:8443/", ""),
            ("/app", "https://new.test$request_uri?", ""),
        )
    ):
        case.site(f"rewrite{number}", path, rewrite_target=target)
        case.ask("/app /app/ /app/a/b /APP/a?b=1&c=2 /app/a.b /other", report=report)
    case.site("prefixed", "/app/(.*)", rewrite_target="/$1", x_forwarded_prefix="/app")
    case.ask("/app/a //app/a /app/a%20b")
    case.ask("/app/a%2Fb /app/a//b", differs="rewritten paths are not decoded")
    case.site("vhost", upstream_vhost="inner.test")
    case.ask()


def _redirects(case: Scenario) -> None:
    for number, url in enumerate(
        ("https://new.test", "https://new.test/a?b=1#c", "http://new.test:81$request_uri", "https://www.$host$uri")
    ):
        case.site(f"moved{number}", permanent_redirect=url)
        case.ask("/ /x/y?z=1")
    case.site("coded", tls=True, permanent_redirect="https://new.test/", permanent_redirect_code="308", **BASIC)
    case.ask()
    case.site("temporal", temporal_redirect="https://new.test/$arg_id", temporal_redirect_code="307")
    case.ask("/?id=7")
    case.site("root", app_root="/app")
    case.ask("/ /?a=1 /app")
    case.ask(host="root.test:8080")
    case.site("secure", tls=True)
    case.ask("/a /a?b=1 /a%2Fb//c", report="traefik/traefik#12356")
    case.ask("/a", tls=True)
    case.ask("/a", host="secure.test:8080")
    case.ask("/a", "X-Forwarded-Proto: https", report=f"{NGINX}#1000")
    case.ask("/a/", differs="the redirect keeps a trailing slash")
    case.site("optional", tls=True, ssl_redirect="false")
    case.ask(report="traefik/traefik#13028")
    case.site("*.forced", force_ssl_redirect="true")
    case.ask("/a", host="a.forced.test:8080")
    case.site("bare", from_to_www_redirect="true")
    case.ask("/a", host="www.bare.test", differs="the redirect has no port")


def _authentication(case: Scenario) -> None:
    case.site("basic")
    case.site("basic", "/admin", "Prefix", **BASIC)
    case.site("basic", "/.well-known/acme-challenge/token", **BASIC)
    case.ask("/ /admin //admin /%61dmin /admin%2Fa /a/../admin /.well-known/acme-challenge/token")
    case.ask("/a/..%2Fadmin /a%2F..%2Fadmin", differs="hidden dot segments are rejected")
    case.ask("/admin", ANN, report="nginx/kubernetes-ingress#200")
    case.ask("/admin", "Authorization: Basic YW5uOm5v")
    case.site("nosecret", **BASIC | {"auth_secret": "missing"})
    case.ask("/", ANN)
    case.site("guarded", auth_url=GUARD, auth_response_headers="X-User,Authorization")
    for reply in (
        "200",
        "202|X-User: ann|Authorization: Bearer a",
        "401|WWW-Authenticate: Bearer",
        "403",
        "404",
        "close",
    ):
        case.ask("/a?b=1", f"X-Auth-Reply: {reply}", "X-User: root", "X_User: root", "Cookie: a=1", "Cookie: b=2")
    case.ask("/", "X-Auth-Reply: 302|Location: /login")
    case.ask("/", "X-Forwarded-For: 198.51.100.7", method="POST", body=b"body")
    for auth, backend in (("200", "200"), ("200", "302"), ("200", "500"), ("401", "200")):
        case.ask("/", f"X-Auth-Reply: {auth}|Set-Cookie: a=1", f"X-Reply: {backend}")
    case.site(
        "always", auth_url=GUARD, auth_always_set_cookie="true", auth_method="POST", auth_request_redirect="/home"
    )
    case.ask("/", "X-Auth-Reply: 200|Set-Cookie: a=1", "X-Reply: 500")
    case.site("variables", auth_url=f"{GUARD}?url=$scheme://$host$request_uri&method=$request_method")
    case.ask("/a")
    for number, (signin, report) in enumerate(
        (
            ("https://login.test/start", "traefik/traefik#12502"),
            ("https://login.test/start?a=1", ""),
            ("https://login.test/start?rd=$scheme://$best_http_host$request_uri", "traefik/traefik#12490"),
        )
    ):
        case.site(f"signin{number}", auth_url=GUARD, auth_signin=signin)
        case.ask("/a?b=1&c", "X-Auth-Reply: 401|Set-Cookie: a=1", report=report)
    case.site(
        "both",
        auth_url=GUARD,
        auth_signin="https://$host/start?rd=$escaped_request_uri",
        upstream_vhost="$service_name.$namespace.svc.cluster.local:8084",
    )
    for reply in ("200", "401"):
        case.ask("/a", f"X-Auth-Reply: {reply}", report="traefik/traefik#13680")
    case.site("own", "/oauth2", service="guard")
    case.site("own", auth_url="http://$host/oauth2/auth")
    case.ask("/a", "X-Auth-Reply: 403")
    case.site("loop", auth_url="http://$host/auth")
    case.ask()


def _access(case: Scenario) -> None:
    case.site("listed", allowlist_source_range="127.0.1.0/24", denylist_source_range="127.0.1.2")
    for source in ("127.0.0.1", "127.0.1.1", "127.0.1.2"):
        case.ask("/", "X-Forwarded-For: 127.0.1.1", source=source, report=f"{NGINX}#1000")
    case.site("small", proxy_body_size="1k")
    for size in (1024, 1025):
        case.ask(method="POST", body=b"x" * size)
        case.ask("/", CHUNKED, method="POST", body=b"x" * size)
    case.site("cors", enable_cors="true")
    case.ask()
    case.ask("/", ORIGIN, "X-Reply: 200|Access-Control-Allow-Origin: https://b.test")
    case.ask("/", ORIGIN, "X-Reply: 500", report=f"{NGINX}#1679")
    case.ask(method="OPTIONS")
    case.site("corsdown", service="down", enable_cors="true")
    case.ask("/", ORIGIN, report=f"{NGINX}#2134")
    case.site("corsauth", enable_cors="true", auth_url=GUARD, auth_signin="https://login.test/?rd=/")
    for method in ("GET", "OPTIONS"):
        case.ask("/", ORIGIN, "X-Auth-Reply: 401", method=method, report=f"{NGINX}#8786")
    case.site(
        "origins",
        enable_cors="true",
        cors_allow_origin="https://shop.example, https://*.b.example:8443, app://local,",
        cors_allow_methods="GET, POST",
        cors_allow_headers="X-A, X-B",
        cors_expose_headers="X-C",
        cors_allow_credentials="false",
        cors_max_age="60",
    )
    for origin in (
        "https://shop.example",
        "https://SHOP.example",
        "https://shop.example:1",
        "http://shop.example",
        "app://local",
        "https://a.b.example:8443",
        "https://a.a.b.example:8443",
        "https://b.example:8443",
        "https://a.b.example",
        "null",
    ):
        for method in ("GET", "OPTIONS"):
            case.ask(
                "/", f"Origin: {origin}", "Access-Control-Request-Method: GET", method=method, report=f"{NGINX}#9762"
            )


def _canaries(case: Scenario) -> None:
    for number, values in enumerate(
        (
            {"canary_by_header": "x-try", "canary_by_cookie": "try"},
            {"canary_by_header": "x-try", "canary_by_header_value": "ann"},
            {"canary_by_header": "x-try", "canary_by_header_pattern": "nn|^al"},
            {"canary_by_header": "x-try", "canary_by_cookie": "try", "canary_weight": "100"},
        )
    ):
        case.site(f"canary{number}", tls=True, ssl_redirect="false", upstream_vhost="inner.test")
        case.site(f"canary{number}", service="other", canary="true", **values)
        for header in ("X-Try: always", "X-Try: never", "X-Try: ann", "Cookie: a=1; try=always", "Cookie: try=never"):
            case.ask("/", header)
        case.ask("/", "X-Try: never", "Cookie: try=always")
    case.site("orphan", service="other", canary="true", canary_weight="100")
    case.ask()


def _behind_balancer(
    settings: Mapping[str, str], prefaces: tuple[str, ...] = ("",), report: str = "", source: str = "127.0.0.1"
) -> Scenario:
    case = Scenario(settings)
    for values in ({}, {"force_ssl_redirect": "true"}, {"whitelist_source_range": "198.51.100.0/24"}):
        case.site(f"balanced{len(case.sites)}", **values)
        for preface in prefaces:
            for headers in _forwarded_headers():
                case.ask("/a", *headers, preface=preface, source=source, report=report)
            case.ask(
                "/a", "X-Forwarded-For: 198.51.100.7", preface=preface, source="127.0.0.1" if preface else "127.0.1.1"
            )
    return case


def _forwarded_headers() -> Iterator[tuple[str, ...]]:
    yield ()
    for chain in ("198.51.100.7", "203.0.113.1, 198.51.100.7, 10.0.0.1", "198.51.100.7, 203.0.113.1"):
        yield (f"X-Forwarded-For: {chain}",)
    yield "X-Forwarded-Proto: https", "X-Forwarded-Port: 443", "X-Forwarded-Host: outer.test"
    yield "X-Forwarded-Proto: http", "X-Forwarded-Host: outer.test:8080"


def _default() -> Scenario:
    case = Scenario()
    for add in (_plain_requests, _headers, _paths, _rewrites, _redirects, _authentication, _access, _canaries):
        add(case)
    return case


def _untrusted_peer() -> Scenario:
    case = Scenario({"use-proxy-protocol": "true", **TRUSTED})
    case.site("peer")
    case.ask(preface=PROXY_HEADERS[0])
    case.ask(preface=PROXY_HEADERS[0], tls=True)
    case.ask(preface=PROXY_HEADERS[0], source=REMOTE, differs="untrusted peers are disconnected")
    case.ask(differs="the PROXY header is optional")
    return case


def _timeouts() -> Scenario:
    case = Scenario({"proxy-read-timeout": "1", "enable-underscores-in-headers": "false"})
    case.site("slow")
    case.ask("/", "X-Reply: never", "api_key: 1")
    return case


TRUSTED = {"proxy-real-ip-cidr": "127.0.0.0/24,10.0.0.0/8"}
PROXY_HEADERS = tuple(f"PROXY TCP4 198.51.100.9 192.0.2.1 5000 {port}\r\n" for port in (80, 443))
SCENARIOS = {
    "default": _default(),
    "forwarded": _behind_balancer({"use-forwarded-headers": "true", **TRUSTED}, report=f"{NGINX}#2257"),
    "full": _behind_balancer({"use-forwarded-headers": "true", "compute-full-forwarded-for": "true"}, source=REMOTE),
    "real-ip": _behind_balancer({"enable-real-ip": "true", **TRUSTED}),
    "proxy-protocol": _behind_balancer({"use-proxy-protocol": "true"}, PROXY_HEADERS, f"{NGINX}#4621"),
    "untrusted-peer": _untrusted_peer(),
    "timeouts": _timeouts(),
}
