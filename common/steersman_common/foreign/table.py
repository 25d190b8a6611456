"""The annotations, labels, kinds and well-known objects of the projects that Steersman replaces.

The first matching row applies. Each project ends with a row for its whole prefix, so that unknown, misspelled and
misplaced keys get a warning too. docs/reference/k3s.md describes this table for users.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from steersman_common.foreign.findings import (
    CLOSED,
    COREDNS,
    DIFFERENT,
    FLANNEL,
    HELM_CONTROLLER,
    IGNORED,
    K3S,
    LOCAL_PATH,
    METALLB,
    OTHER_CONTROLLERS,
    SERVICELB,
    TRAEFIK,
    WORKS,
)
from steersman_common.foreign.values import METALLB_WEBHOOK

ANYWHERE, INGRESS, SERVICE = "", "Ingress annotation", "Service annotation"
NGINX: Final = "nginx.ingress.kubernetes.io/"
ROUTER: Final = r"traefik\.ingress\.kubernetes\.io/router\."
BACKEND: Final = r"traefik\.ingress\.kubernetes\.io/service\."
VERSION_1: Final = r"(traefik\.)?ingress\.kubernetes\.io/"
METAL: Final = r"metallb\.(io|universe\.tf)/"
OTHERS: Final = r"(nginx\.org/|haproxy\.(org|com)/|haproxy-ingress\.github\.io/)?"
KLIPPER: Final = r"svccontroller\.k3s\.cattle\.io/"

SEE_DOCS: Final = "remove it, or see docs/reference/k3s.md for the supported settings"
USE_ANNOTATIONS: Final = "replace it with the Ingress annotations in docs/reference/k3s.md#middlewares"
USE_NGINX: Final = "replace it with the annotations of ingress-nginx (docs/reference/ingress-nginx.md)"
USE_ACME: Final = "list the hosts under spec.tls, and see docs/guides/https.md for automatic certificates"
USE_GATEWAY_TLS: Final = "remove it, or use a Gateway to require client certificates (docs/reference/gateway-api.md)"
USE_BACKEND_TLS: Final = f"backend certificates are verified only with {NGINX}proxy-ssl-verify on the Ingress"
USE_POOL: Final = (
    "the cluster has at most one address pool, set by --load-balancer-addresses (docs/operating/load-balancers.md)"
)
USE_DNS: Final = "DNS is built in, and reads only the ConfigMap kube-system/coredns-custom (docs/guides/dns.md)"
USE_PROXIES: Final = "the built-in proxies have the Service ingress.kube-system"
USE_NETWORK: Final = "the pod network is built in (docs/operating/pod-networking.md)"
USE_CLASS: Final = "use a StorageClass with the provisioner steersman.io/local (docs/operating/storage.md)"
USE_SETTINGS: Final = (
    "the built-in proxies read the ConfigMap kube-system/ingress-settings (docs/reference/ingress-nginx.md)"
)
NODES_ONLY: Final = (
    "it selects nodes only in a cluster without an address pool, and two Services cannot have the same port"
)


class Key(NamedTuple):
    """A row for annotations or labels. `pattern` and `values` are regular expressions for the whole key and value."""

    place: str  # where the key is set, such as "Ingress annotation"
    pattern: str
    effect: str | None  # None: the key is only a record, or asks for the built-in behaviour
    remedy: str = ""
    values: str = ".*"


KEYS: Final = {
    TRAEFIK: (
        Key(INGRESS, ROUTER + r"(?i:middlewares|tls\.options)", None, values=""),
        Key(INGRESS, ROUTER + "(?i:entrypoints)", WORKS),
        Key(INGRESS, ROUTER + "(?i:tls)", WORKS, values="(?i:true|false|)"),
        Key(INGRESS, ROUTER + "(?i:pathmatcher)", WORKS, values="Path|PathPrefix|PathRegexp"),
        Key(INGRESS, ROUTER + "(?i:pathmatcher)", CLOSED, "use Path, PathPrefix or PathRegexp"),
        Key(INGRESS, r"traefik\.(?i:.{0,317}middleware.*|frontend\.(auth|whitelist).*)", CLOSED, USE_ANNOTATIONS),
        Key(INGRESS, ROUTER + r"(?i:tls\.options)", CLOSED, USE_GATEWAY_TLS),
        Key(INGRESS, ROUTER + r"(?i:tls\.(certresolver|domains\..*))", IGNORED, USE_ACME),
        Key(INGRESS, ROUTER + "(?i:priority)", IGNORED, "an exact path has priority, and then the longest path"),
        Key(INGRESS, ROUTER + r"(?i:observability\..*)", IGNORED, "see docs/guides/ingress.md for logs and metrics"),
        Key(INGRESS, VERSION_1 + "(auth-.*|[a-z]+list-source-range|allowed-hosts)", CLOSED, USE_ANNOTATIONS),
        Key(INGRESS, VERSION_1 + "frontend-entry-points", None, values="http, ?https|https, ?http"),
        Key(INGRESS, VERSION_1 + "frontend-entry-points", CLOSED, "use router.entrypoints with web or websecure"),
        Key(INGRESS, VERSION_1 + "[-a-z]+", IGNORED, USE_ANNOTATIONS),
        Key(SERVICE, BACKEND + "(?i:serversscheme)", WORKS, values="http|h2c"),
        Key(SERVICE, BACKEND + "(?i:serversscheme)", DIFFERENT, USE_BACKEND_TLS, values="https"),
        Key(SERVICE, BACKEND + "(?i:middlewares)", CLOSED, USE_ANNOTATIONS, values=".+"),
        Key(SERVICE, BACKEND + "(?i:serverstransport)", IGNORED, USE_BACKEND_TLS),
        Key(SERVICE, BACKEND + r"(?i:sticky\..*)", IGNORED, f"set {NGINX}affinity: cookie on the Ingress"),
        Key(SERVICE, BACKEND + "(?i:passhostheader)", None, values="true"),
        Key(SERVICE, BACKEND + "(?i:passhostheader)", IGNORED, f"set {NGINX}upstream-vhost on the Ingress"),
        Key(SERVICE, BACKEND + "(?i:nativelb|nodeportlb)", IGNORED, "the proxies always connect to the pods"),
        Key(ANYWHERE, rf"{VERSION_1}.*|([^/]*\.)?traefik\.(io|containo\.us)/.*|traefik\.[^/]*", IGNORED, SEE_DOCS),
    ),
    OTHER_CONTROLLERS: (  # their Ingresses are served if they have no class, or F5's class nginx
        Key(
            INGRESS,
            f"{OTHERS}((allow|white|deny|black)-?list(-source-range)?|auth-(type|url))",
            CLOSED,
            USE_NGINX,
            ".+",
        ),
        Key(INGRESS, r"nginx\.(org|com)/(basic-auth-.*|jwt-.*|policies|.*-snippets)", CLOSED, USE_NGINX, values=".+"),
    ),
    METALLB: (
        Key(SERVICE, METAL + "(loadBalancerIPs|allow-shared-ip)", WORKS),
        Key(SERVICE, METAL + "ip-allocated-from-pool", None),
        Key(SERVICE, METAL + "address-pool", None),  # `fields` explains it
        Key(ANYWHERE, METAL + ".*", IGNORED, SEE_DOCS),
    ),
    SERVICELB: (
        Key("Node label", KLIPPER + "(enablelb|lbpool)", DIFFERENT, NODES_ONLY),
        Key("Service label", KLIPPER + "lbpool", DIFFERENT, NODES_ONLY),
        Key(SERVICE, KLIPPER + "(priorityclassname|tolerations)", IGNORED, "the built-in load balancer has no pods"),
        Key(ANYWHERE, KLIPPER + ".*", IGNORED, SEE_DOCS),
    ),
    LOCAL_PATH: (
        Key("PersistentVolumeClaim annotation", "volumeType", IGNORED, "volumes have the type local", "(?i:hostPath)"),
        Key("StorageClass annotation", "defaultVolumeType", IGNORED, "volumes have the type local", "(?i:hostPath)"),
        Key("StorageClass annotation", "(user|group|perm|allowUnsafePath)Pattern", IGNORED, SEE_DOCS),
        Key(ANYWHERE, r"local\.path\.provisioner/.*", IGNORED, USE_CLASS),
    ),
    COREDNS: (Key(ANYWHERE, r"coredns\.io/.*", IGNORED, USE_DNS),),
    FLANNEL: (Key(ANYWHERE, r"flannel\.alpha\.coreos\.com/.*", IGNORED, USE_NETWORK),),
    HELM_CONTROLLER: (Key(ANYWHERE, r"(helmcharts\.)?helm\.cattle\.io/.*", IGNORED, SEE_DOCS),),
    K3S: (Key(ANYWHERE, r"([^/]*\.)?k3s\.(cattle\.)?io/.*", IGNORED, SEE_DOCS),),
}

# The project of each API group, and the remedy for kinds that are not in KINDS.
GROUPS: Final = {
    "traefik.io": (TRAEFIK, SEE_DOCS),
    "traefik.containo.us": (TRAEFIK, SEE_DOCS),
    "hub.traefik.io": (TRAEFIK, SEE_DOCS),
    "metallb.io": (METALLB, "the built-in load balancer uses only ARP, so install MetalLB if you need BGP"),
    "helm.cattle.io": (HELM_CONTROLLER, SEE_DOCS),
    "k3s.cattle.io": (K3S, SEE_DOCS),
}
KINDS: Final = {
    "IngressRoute": "use an Ingress or an HTTPRoute (docs/reference/k3s.md)",
    "IngressRouteTCP": "use a TCPRoute, a TLSRoute or a LoadBalancer Service",
    "IngressRouteUDP": "use a UDPRoute or a LoadBalancer Service",
    "Middleware": USE_ANNOTATIONS,
    "MiddlewareTCP": "use a LoadBalancer Service with loadBalancerSourceRanges",
    "ServersTransport": USE_BACKEND_TLS,
    "TLSOption": USE_GATEWAY_TLS,
    "TLSStore": "set default-ssl-certificate in the ConfigMap kube-system/ingress-settings",
    "TraefikService": "use an HTTPRoute with weighted backends or a mirror",
    "IPAddressPool": USE_POOL,
    "AddressPool": USE_POOL,
    "L2Advertisement": "remove it, because the nodes announce the cluster's address pool with ARP",
    "HelmChart": "install the chart with Helm or `steer package install`",
    "HelmChartConfig": f"pass the values to Helm. Instead of Traefik's values, {USE_SETTINGS}",
    "Addon": "apply its manifests with `steer apply`",
    "ETCDSnapshotFile": "see docs/operating/backup.md",
}

# Objects that configure or run a project, by kind, namespace and name.
OBJECTS: Final = {
    ("ConfigMap", "kube-system", "coredns"): (COREDNS, USE_DNS),
    ("ConfigMap", "kube-system", "kube-dns"): (COREDNS, USE_DNS),
    ("Deployment", "kube-system", "coredns"): (COREDNS, USE_DNS),
    ("DaemonSet", "kube-system", "coredns"): (COREDNS, USE_DNS),
    ("ConfigMap", "kube-system", "traefik"): (TRAEFIK, USE_SETTINGS),
    ("ConfigMap", "metallb-system", "config"): (METALLB, USE_POOL),
    ("ConfigMap", "kube-system", "local-path-config"): (LOCAL_PATH, USE_CLASS),
    ("ConfigMap", "local-path-storage", "local-path-config"): (LOCAL_PATH, USE_CLASS),
    ("ConfigMap", "kube-system", "kube-flannel-cfg"): (FLANNEL, USE_NETWORK),
    ("ConfigMap", "kube-flannel", "kube-flannel-cfg"): (FLANNEL, USE_NETWORK),
}

# Text in ConfigMaps, arguments and variables: the project, a regular expression, the effect, the problem and the remedy.
# Each expression starts with literal text, which keeps the search of a large ConfigMap fast.
MENTIONS: Final = (
    (
        TRAEFIK,
        re.compile(r"traefik\.(kube-system|traefik\.svc|traefik-system)"),
        IGNORED,
        "the host name {} needs Traefik's Service",
        USE_PROXIES,
    ),
    (
        TRAEFIK,
        re.compile(r"traefik\b"),
        DIFFERENT,
        "the configuration mentions Traefik, which is not installed",
        "check that it does not need Traefik's logs, metrics, dashboard or kinds",
    ),
    (
        COREDNS,
        re.compile(r"kube-dns[-.a-z]{0,60}:9153"),
        IGNORED,
        "CoreDNS's metrics at {} do not exist",
        "the built-in DNS has the metrics steersman_dns_* (docs/reference/metrics.md)",
    ),
    (
        K3S,
        re.compile(r"10\.4[23]\.0\.0/1[56]|10\.43\.0\.10?\b"),
        DIFFERENT,
        "{} is from k3s's default ranges for pods and Services",
        "compare it with this cluster's --cluster-cidr and --service-cidr",
    ),
)

# Objects that show that the real project is installed, by kind and name. They are cluster-scoped, so that a team cannot
# switch off a built-in component for other teams. Traefik is recognized by the controller of its IngressClass.
MARKERS: Final = {
    ("ValidatingWebhookConfiguration", METALLB_WEBHOOK): METALLB,
    ("ClusterRole", "local-path-provisioner-role"): LOCAL_PATH,
    ("ClusterRole", "local-path-provisioner"): LOCAL_PATH,
    ("ClusterRole", "helm-controller"): HELM_CONTROLLER,
}
