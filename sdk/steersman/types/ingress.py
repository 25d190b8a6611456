"""Ingresses, which route HTTP requests to Services, and their classes."""

from __future__ import annotations

from typing import Any, ClassVar

from msgspec import field

from steersman.types.meta import KubeObject, View


class ServiceBackendPort(View, frozen=True):
    name: str = ""
    number: int = 0

    def __str__(self) -> str:
        return self.name or str(self.number)


class IngressServiceBackend(View, frozen=True):
    name: str = ""
    port: ServiceBackendPort = field(default_factory=ServiceBackendPort)


class IngressBackend(View, frozen=True):
    service: IngressServiceBackend | None = None
    resource: dict[str, Any] | None = None


class HTTPIngressPath(View, frozen=True):
    path: str = ""
    path_type: str = "ImplementationSpecific"
    backend: IngressBackend = field(default_factory=IngressBackend)


class HTTPIngressRuleValue(View, frozen=True):
    paths: tuple[HTTPIngressPath, ...] = ()


class IngressRule(View, frozen=True):
    host: str = ""
    http: HTTPIngressRuleValue | None = None


class IngressTLS(View, frozen=True):
    hosts: tuple[str, ...] = ()
    secret_name: str = ""


class IngressSpec(View, frozen=True):
    ingress_class_name: str = ""
    default_backend: IngressBackend | None = None
    tls: tuple[IngressTLS, ...] = ()
    rules: tuple[IngressRule, ...] = ()


class IngressPortStatus(View, frozen=True):
    """A port at one of an Ingress's addresses."""

    port: int = 0
    error: str = ""


class LoadBalancerIngress(View, frozen=True):
    ip: str = ""
    hostname: str = ""
    ports: tuple[IngressPortStatus, ...] = ()


class LoadBalancerStatus(View, frozen=True):
    ingress: tuple[LoadBalancerIngress, ...] = ()


class IngressStatus(View, frozen=True):
    load_balancer: LoadBalancerStatus = field(default_factory=LoadBalancerStatus)


class Ingress(KubeObject, frozen=True):
    API_VERSION: ClassVar[str] = "networking.k8s.io/v1"
    KIND: ClassVar[str] = "Ingress"
    PLURAL: ClassVar[str] = "ingresses"

    spec: IngressSpec = field(default_factory=IngressSpec)
    status: IngressStatus = field(default_factory=IngressStatus)


class IngressClassSpec(View, frozen=True):
    controller: str = ""


class IngressClass(KubeObject, frozen=True):
    API_VERSION: ClassVar[str] = "networking.k8s.io/v1"
    KIND: ClassVar[str] = "IngressClass"
    PLURAL: ClassVar[str] = "ingressclasses"
    NAMESPACED: ClassVar[bool] = False

    spec: IngressClassSpec = field(default_factory=IngressClassSpec)
