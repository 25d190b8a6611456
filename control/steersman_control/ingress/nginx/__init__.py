"""Translates ingress-nginx's annotations and settings into the routing model. tests/peers/nginx tests this.

    values           reads and checks single values            annotations      all annotations of one Ingress
    globalsettings   the ConfigMap for all Ingresses           variables        nginx's variables in values
    paths            path types and regular expressions        rewrites         rewrite-target and redirects
    authentication   auth-url and basic authentication         canaries         splitting a route's requests

All of it is pure.

Edge cases that differ from ingress-nginx, besides those in docs/reference/ingress-nginx.md:

- `QUERY` without `Content-Type` gets 400. Error pages are plain text or empty, not HTML.
- A dot segment beside an encoded slash, such as `/a/..%2Fb`, or with a parameter, such as `/a/..;/b`, is
  not resolved for matching. It gets 400 if the host has several rules and one restricts access.
- A restricted path also matches with parameters in its segments, as in `/admin;a/users`.
- The backend gets a host without its trailing dot.
- On a host with regular expressions, an `Exact` path is tried first for its exact request, not by its length.
- The result of `rewrite-target` is not decoded: it keeps `%2F` and repeated slashes within a group.
- Behind a trusted load balancer, `$scheme` is the client's scheme, not the connection's.
- The body of an auth server's 401 or 403 is passed on, and each of its cookies in a header of its own. The server also
  gets the forwarding headers that backends get, and `X-Original-URI`.
- A canary with session affinity has a second cookie, `NAME-canary`, while its weight is above 0. It is set only for
  requests that the weight assigned.
- Session cookies have `Max-Age` and no `Expires`. With a regular expression, the default `Path` is `/`. A persistent
  cookie contains the pod's address.
- A session whose pod refuses connections is retried on another pod.
- `upstream-hash-by: $uri` hashes the query too.
- Of a trusted `X-Forwarded-Host` with several hosts, the whole value is used, not the first host.
- A trusted `X-Forwarded-Proto: http` on port 443 is served, not redirected.
"""
