"""The names, addresses and accounts of the test world. They exist only inside its two network namespaces.

www.example.com        HTTP and HTTPS (`web`). The LAN, VPN, link-local and loopback hosts have the same pages.
192.168.77.1           the default gateway and the LAN's DNS server
acme.example.com       the workstation itself, where a test can start pebble
proxy.corp.example     an HTTP proxy on port 3128
registry-1.docker.io   library/nginx (really busybox's httpd), library/busybox, and acme/private, which needs a login
ghcr.io, quay.io       acme/web, which is the same as nginx
registry.k8s.io        acme/web, through a redirect to another registry
registry.corp.example  acme/web, only through the proxy
"""

from __future__ import annotations

from typing import Final

# The LAN: the veth between the workstation and the internet namespace.
LAN_PREFIX_LENGTH: Final = 24
ROUTER_ADDRESS: Final = "192.168.77.1"  # the default gateway and the LAN's DNS server
WORKSTATION_ADDRESS: Final = "192.168.77.10"
LAN_HOST: Final = "nas.lan"
LAN_HOST_ADDRESS: Final = "192.168.77.20"

ACME: Final = "acme.example.com"  # the workstation, where `tests.world.pebble` can reach a lab's loopback addresses

# On the workstation's loopback interface.
STUB_RESOLVER_ADDRESS: Final = "127.0.0.53"
LOOPBACK_PORT: Final = 8099  # a web server on 127.0.0.1

# Web servers on ports 80 and 443.
WEB: Final = "www.example.com"
WEB_ADDRESS: Final = "203.0.113.10"
VPN_HOST: Final = "wiki.vpn.example"  # only the workstation's stub resolver knows this name
VPN_HOST_ADDRESS: Final = "198.51.100.10"
LINK_LOCAL_ADDRESS: Final = "169.254.77.77"
DEBIAN_MIRROR: Final = "deb.debian.org"  # this and the next serve what `World.publish` gives them
PYTHON_INDEX: Final = "pypi.org"
LARGE_ANSWER: Final = "many.example.com"  # has too many addresses for one UDP answer

PROXY: Final = "proxy.corp.example"
PROXY_ADDRESS: Final = "203.0.113.20"
PROXY_PORT: Final = 3128
PROXY_URL: Final = f"http://{PROXY}:{PROXY_PORT}"

REGISTRY_ADDRESS: Final = "203.0.113.30"
CDN_ADDRESS: Final = "203.0.113.31"
DOCKER_HUB: Final = "registry-1.docker.io"
DOCKER_HUB_AUTH: Final = "auth.docker.io"
DOCKER_HUB_CDN: Final = "production.cloudflare.docker.com"
GHCR: Final = "ghcr.io"
GHCR_CDN: Final = "pkg-containers.githubusercontent.com"
QUAY: Final = "quay.io"
QUAY_CDN: Final = "cdn01.quay.io"
KUBERNETES_REGISTRY: Final = "registry.k8s.io"
KUBERNETES_BACKEND: Final = "us-west2-docker.pkg.dev"  # where registry.k8s.io redirects
PROXIED_REGISTRY: Final = "registry.corp.example"  # has no DNS record and no route: only the proxy reaches it
PROXIED_REGISTRY_ADDRESS: Final = "127.0.0.1"  # in the internet namespace

USERNAME: Final = "alice"  # the account for private repositories, on every registry
PASSWORD: Final = "correct-horse"

ADDRESSES: Final = {
    LAN_HOST: LAN_HOST_ADDRESS,
    PROXY: PROXY_ADDRESS,
    **dict.fromkeys((WEB, DEBIAN_MIRROR, PYTHON_INDEX), WEB_ADDRESS),
    **dict.fromkeys(
        (DOCKER_HUB, DOCKER_HUB_AUTH, GHCR, QUAY, KUBERNETES_REGISTRY, KUBERNETES_BACKEND), REGISTRY_ADDRESS
    ),
    **dict.fromkeys((DOCKER_HUB_CDN, GHCR_CDN, QUAY_CDN), CDN_ADDRESS),
}
