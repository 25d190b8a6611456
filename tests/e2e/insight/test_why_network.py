"""Broken networks from public troubleshooting guides and bug reports: `steer why` must name the cause first.

The causes are model-labelled. A source marked "related" is about the same feature, but reports another fault.
"""

from __future__ import annotations

import datetime as dt
import json
import re
from typing import Any, Final, NamedTuple

import pytest

from steersman.document import Document
from steersman_control.ingress.gateway.addresses import SHARED_ADDRESS
from tests.e2e.raised import Lab, eventually, pod, service
from tests.unit.control.insight.why.tls import tls_secret

pytestmark = pytest.mark.release

DEBUG_SERVICE: Final = "kubernetes.io/docs/tasks/debug/debug-application/debug-service"
SERVICE_GUIDE: Final = "toolstac.com/troubleshoot/kubernetes-service-not-accessible"
FROM_CLIENT: Final = "svc/web --from pod/client"
GATEWAY_API: Final = "gateway.networking.k8s.io/v1"


class Case(NamedTuple):
    """Objects, a question, and a regular expression for the true cause. HOST stands for a host name of the case."""

    source: str
    question: str
    cause: str
    objects: list[Document]


def web(listen: str = "8080", name: str = "web", **spec: Any) -> Document:
    script = f"mkdir /www; echo hello >/www/index.html; httpd -f -p {listen} -h /www"
    return pod(name, script, node="node-1", labels={"app": "web"}, **spec)


def client(**spec: Any) -> Document:
    return pod("client", node="node-2", **spec)


def web_service(**spec: Any) -> Document:
    document = service("web")
    document["spec"] |= spec
    return document


def namespaced(api_version: str, kind: str, name: str, spec: Document) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def policy(name: str, **spec: Any) -> Document:
    return namespaced("networking.k8s.io/v1", "NetworkPolicy", name, {"podSelector": {}, **spec})


def ingress(path: str = "/", path_type: str = "Prefix", secret: str = "", **annotations: str) -> Document:
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    rule = {"host": "HOST", "http": {"paths": [{"path": path, "pathType": path_type, "backend": backend}]}}
    tls = [{"hosts": ["HOST"], "secretName": secret}] if secret else []
    document = namespaced("networking.k8s.io/v1", "Ingress", "web", {"rules": [rule], "tls": tls})
    document["metadata"]["annotations"] = {
        f"nginx.ingress.kubernetes.io/{key.replace('_', '-')}": value for key, value in annotations.items()
    }
    return document


def gateway(port: int, hostname: str = "HOST", **backend: str) -> list[Document]:
    listener = {"name": "http", "port": port, "protocol": "HTTP", "hostname": hostname}
    rule = {"backendRefs": [{"name": "web", "port": 80, **backend}]}
    edge = namespaced(GATEWAY_API, "Gateway", "edge", {"gatewayClassName": "steersman", "listeners": [listener]})
    edge["metadata"]["annotations"] = {SHARED_ADDRESS: "true"}  # so that it uses the nodes' own port
    return [
        edge,
        namespaced(
            GATEWAY_API, "HTTPRoute", "web", {"parentRefs": [{"name": "edge"}], "hostnames": ["HOST"], "rules": [rule]}
        ),
    ]


def cases() -> dict[str, Case]:
    now = dt.datetime.now(dt.UTC)
    site = [web(), service("web")]
    typo = [{"from": [{"podSelector": {"matchLabels": {"role": "frontend"}}}]}]
    return {
        "selector": Case(
            DEBUG_SERVICE, FROM_CLIENT, "selector app=wbe", [web(), client(), web_service(selector={"app": "wbe"})]
        ),
        "target-port": Case(DEBUG_SERVICE, FROM_CLIENT, "8080.*not listen", [web("3000"), client(), service("web")]),
        "loopback": Case(SERVICE_GUIDE, FROM_CLIENT, "localhost", [web("127.0.0.1:8080"), client(), service("web")]),
        "protocol": Case(
            DEBUG_SERVICE,
            FROM_CLIENT,
            "UDP.*TCP",
            [web(), client(), web_service(ports=[{"port": 80, "targetPort": 8080, "protocol": "UDP"}])],
        ),
        "one-pod": Case(DEBUG_SERVICE, FROM_CLIENT, "web-2.*not listen", [*site, web("3000", "web-2"), client()]),
        "ingress-policy": Case(
            SERVICE_GUIDE,
            FROM_CLIENT,
            "NetworkPolicy frontend blocks the incoming",
            [*site, client(), policy("frontend", ingress=typo)],
        ),
        "egress-policy": Case(
            "github.com/aws/aws-network-policy-agent/issues/230",
            FROM_CLIENT,
            "NetworkPolicy closed blocks the outgoing",
            [*site, client(), policy("closed", policyTypes=["Egress"])],
        ),
        "host-network-dns": Case(
            "github.com/kubernetes/dns/issues/316",
            FROM_CLIENT,
            "ClusterFirstWithHostNet",
            [*site, client(hostNetwork=True)],
        ),
        "dns-default": Case(DEBUG_SERVICE, FROM_CLIENT, "dnsPolicy Default", [*site, client(dnsPolicy="Default")]),
        "local-traffic": Case(
            "github.com/kubernetes/kubernetes/issues/121371",
            FROM_CLIENT,
            "internalTrafficPolicy",
            [web(), client(), web_service(internalTrafficPolicy="Local")],
        ),
        "ready-but-down": Case(SERVICE_GUIDE, "pod/web", "localhost", [web("127.0.0.1:8080"), service("web")]),
        "exact-path": Case(
            "github.com/SREGym/SREGym/issues/54", "http://HOST/api/users", "Exact", [*site, ingress("/api", "Exact")]
        ),
        "no-rewrite": Case(
            "related: github.com/kubernetes/ingress-nginx/issues/5444",
            "http://HOST/app",
            "returns 404.*rewrite",
            [*site, ingress("/app")],
        ),
        "no-secret": Case(
            "related: github.com/cert-manager/cert-manager/issues/2425",
            "https://HOST/",
            "Secret tls does not exist",
            [*site, ingress(secret="tls")],
        ),
        "wildcard": Case(
            "github.com/rancher/rancher/issues/30691",
            "https://HOST/",
            r"valid only for \*\.example",
            [*site, ingress(secret="tls"), tls_secret("tls", "*.example", now + dt.timedelta(days=30))],
        ),
        "expired": Case(
            "related: github.com/kubernetes/ingress-nginx/issues/8414",
            "https://HOST/",
            "expired",
            [*site, ingress(secret="tls"), tls_secret("tls", "*.cases.example", now - dt.timedelta(days=1))],
        ),
        "backend-protocol": Case(
            "related: github.com/kubernetes/ingress-nginx/issues/5444",
            "http://HOST/",
            "TLS.*backend-protocol",
            [*site, ingress(backend_protocol="HTTPS")],
        ),
        "reference-grant": Case(
            "github.com/kubernetes-sigs/gateway-api/issues/1838",
            "http://HOST:8081/",
            "ReferenceGrant",
            gateway(8081, namespace="default"),
        ),
        "listener-hostname": Case(
            "related: github.com/kubernetes-sigs/gateway-api/issues/1112",
            "http://HOST:8082/",
            "not accepted.*host",
            [*site, *gateway(8082, "other.cases.example")],
        ),
        "port-taken": Case(
            "related: github.com/kubernetes/kubernetes/issues/112481",
            "http://HOST:8083/",
            "port 8083.*httpd",
            [*site, pod("squatter", "httpd -f -p 8083", node="node-1", hostNetwork=True), *gateway(8083)],
        ),
    }


def set_up(lab: Lab, namespace: str, case: Case) -> list[str]:
    """Create the objects, the pods first. Returns the arguments of `steer why`."""
    host = f"{namespace}.cases.example"
    objects = [
        document if document["kind"] == "Secret" else json.loads(json.dumps(document).replace("HOST", host))
        for document in case.objects
    ]
    for document in objects:
        lab.apply(document, namespace=namespace)
        if document["kind"] == "Pod":
            lab.wait_ready(namespace, document["metadata"]["name"])
    return ["why", "-n", namespace, *case.question.replace("HOST", host).split(), "-o", "json"]


@pytest.mark.parametrize("name", list(cases()))
def test_the_first_sentence_names_the_cause(lab: Lab, namespace: str, name: str) -> None:
    case = cases()[name]
    question = set_up(lab, namespace, case)

    def names_the_cause() -> bool:
        sentence = json.loads(lab.steer(*question))["answer"]
        assert re.search(case.cause, sentence), sentence
        return True

    eventually(names_the_cause, f"the answer names the cause, as in {case.source}", every=1)
