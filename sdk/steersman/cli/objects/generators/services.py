"""`create service clusterip|nodeport|loadbalancer|externalname`, `create ingress`."""

from __future__ import annotations

import re
from typing import Any, Final

import click

from steersman.cli.common.options import several
from steersman.cli.objects.generators import generator, meta
from steersman.manifests import Document

_RULE: Final = re.compile(
    r"(?P<host>[\w\-*.]*)(?P<path>/[^=]*)=(?P<service>[\w\-]+):(?P<port>[\w\-]+)(?P<tls>,tls(?:=(?P<secret>[\w\-]+))?)?"
)
_ports_option = several(
    "--tcp", "ports", text="PORT, or PORT:TARGET, where the pods' port has another number or a name."
)


def target_port(text: str) -> int | str:
    """The number of a port, or its name. Raises click.ClickException."""
    if text.isdecimal() and not 1 <= int(text) <= 65535:
        raise click.ClickException(f"invalid port {text}: must be between 1 and 65535, inclusive")
    return int(text) if text.isdecimal() else text


def _port(text: str) -> Document:
    port, colon, target = text.partition(":")
    if not port.isdecimal():
        raise click.ClickException(f"invalid port {text!r}: write PORT or PORT:TARGET")
    return {
        "name": text.replace(":", "-"),
        "port": target_port(port),
        "protocol": "TCP",
        "targetPort": target_port(target if colon else port),
    }


def _service(name: str, kind: str, ports: tuple[str, ...], **more: Any) -> Document:
    labels = {"app": name}
    spec: Document = {"type": kind, "selector": labels, **more}
    if ports:
        spec["ports"] = [_port(text) for text in ports]
    elif kind != "ExternalName" and more.get("clusterIP") != "None":
        raise click.ClickException("at least one tcp port specifier must be provided")
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": meta(name, labels=labels),
        "spec": spec,
        "status": {"loadBalancer": {}},
    }


@click.group()
def service() -> None:
    """Create a Service for the pods with the label app=NAME."""


@generator("clusterip", failure="failed to create ClusterIP service")
@_ports_option
@click.option("--clusterip", "address", default="", help="Its address; None: names lead to the pods themselves.")
def clusterip(name: str, ports: tuple[str, ...], address: str) -> Document:
    """Create a Service inside the cluster: `steer create service clusterip web --tcp 80:8080`."""
    return _service(name, "ClusterIP", ports, **({"clusterIP": address} if address else {}))


@generator("nodeport", failure="failed to create NodePort service")
@_ports_option
@click.option("--node-port", default=0, help="The nodes' port; one is found when not given.")
def nodeport(name: str, ports: tuple[str, ...], node_port: int) -> Document:
    """Create a Service that answers on a port of every node."""
    made = _service(name, "NodePort", ports)
    for port in made["spec"]["ports"] if node_port else ():
        port["nodePort"] = node_port
    return made


@generator("loadbalancer", failure="failed to create LoadBalancer service")
@_ports_option
def loadbalancer(name: str, ports: tuple[str, ...]) -> Document:
    """Create a Service that a load balancer outside leads to."""
    return _service(name, "LoadBalancer", ports)


@generator("externalname", failure="failed to create ExternalName service")
@click.option("--external-name", "target", required=True, help="The name that it stands for.")
@_ports_option
def externalname(name: str, target: str, ports: tuple[str, ...]) -> Document:
    """Create a Service that is another name for something outside."""
    return _service(name, "ExternalName", ports, externalName=target)


for _command in (clusterip, nodeport, loadbalancer, externalname):
    service.add_command(_command)


def _backend(name: str, port: str) -> Document:
    number = target_port(port)
    return {"service": {"name": name, "port": {"number" if isinstance(number, int) else "name": number}}}


@generator("ingress", failure="failed to create ingress")
@click.option(
    "--rule",
    "rules",
    multiple=True,
    metavar="HOST/PATH=SERVICE:PORT[,tls[=SECRET]]",
    help="A path that ends with * stands for all below it.",
)
@click.option("--default-backend", "default", default="", metavar="SERVICE:PORT", help="Where everything else goes.")
@click.option("--class", "class_", default="", help="The IngressClass that makes it work.")
@click.option("--annotation", "annotations", multiple=True, metavar="KEY=VALUE", help="An annotation.")
def ingress(name: str, rules: tuple[str, ...], default: str, class_: str, annotations: tuple[str, ...]) -> Document:
    """Create an Ingress: `steer create ingress web --rule 'example.com/*=web:80,tls=cert'`."""
    if not rules and not default:
        raise click.ClickException(
            "not enough information provided: every ingress has to either specify a default-backend (which catches all traffic) "
            "or a list of rules (which catch specific paths)"
        )
    hosts: dict[str, list[Document]] = {}
    certificates: dict[str, Document] = {}
    for rule in rules:
        match = _RULE.fullmatch(rule)
        if match is None:
            raise click.ClickException(
                f"rule {rule} is invalid and should be in format host/path=svcname:svcport[,tls[=secret]]"
            )
        path, below = match["path"].removesuffix("*"), match["path"].endswith("*")
        hosts.setdefault(match["host"], []).append(
            {
                "path": path,
                "pathType": "Prefix" if below else "Exact",
                "backend": _backend(match["service"], match["port"]),
            }
        )
        if match["tls"]:
            secret = {"secretName": match["secret"]} if match["secret"] else {}
            certificates.setdefault(match["host"], ({"hosts": [match["host"]]} if match["host"] else {}) | secret)
    spec: Document = {"ingressClassName": class_} if class_ else {}
    if default:
        backend, colon, port = default.partition(":")
        if not colon or not backend or not port:
            raise click.ClickException("default-backend should be in format servicename:serviceport")
        spec["defaultBackend"] = _backend(backend, port)
    if hosts:
        spec["rules"] = [
            {**({"host": host} if host else {}), "http": {"paths": paths}} for host, paths in hosts.items()
        ]
    if certificates:
        spec["tls"] = list(certificates.values())
    noted = dict(annotation.partition("=")[::2] for annotation in annotations)
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": meta(name, **({"annotations": noted} if noted else {})),
        "spec": spec,
        "status": {"loadBalancer": {}},
    }
