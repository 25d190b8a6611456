"""`create service clusterip|nodeport|loadbalancer|externalname`, `create ingress`."""

from __future__ import annotations

import re
from typing import Any, Final

import click

from steersman.document import Document
from steersman_cli.commands.objects.generators import generator, meta
from steersman_cli.framework.options import list_option

_RULE: Final = re.compile(
    r"(?P<host>[\w\-*.]*)(?P<path>/[^=]*)=(?P<service>[\w\-]+):(?P<port>[\w\-]+)(?P<tls>,tls(?:=(?P<secret>[\w\-]+))?)?"
)
_ports_option = list_option("--tcp", "ports", text="Ports, as PORT or PORT:TARGET_PORT.")


def target_port(text: str) -> int | str:
    """Parse a port number or name. Raises click.ClickException."""
    if text.isdecimal() and not 1 <= int(text) <= 65535:
        raise click.ClickException(f"invalid port {text}: must be between 1 and 65535, inclusive")
    return int(text) if text.isdecimal() else text


def _port(text: str) -> Document:
    port, colon, target = text.partition(":")
    if not port.isdecimal():
        raise click.ClickException(f"invalid port {text!r}: use PORT or PORT:TARGET_PORT")
    return {
        "name": text.replace(":", "-"),
        "port": target_port(port),
        "protocol": "TCP",
        "targetPort": target_port(target if colon else port),
    }


def _service(name: str, kind: str, ports: tuple[str, ...], **spec_fields: Any) -> Document:
    labels = {"app": name}
    spec: Document = {"type": kind, "selector": labels, **spec_fields}
    if ports:
        spec["ports"] = [_port(text) for text in ports]
    elif kind != "ExternalName" and spec_fields.get("clusterIP") != "None":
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
    """Create a Service for the pods with the label app=NAME.

    \b
    Examples:
      steer create service clusterip web --tcp 80:8080
    """


@generator("clusterip", failure="failed to create ClusterIP service")
@_ports_option
@click.option("--clusterip", "address", default="", help="Cluster IP to assign, or None for a headless Service.")
def clusterip(name: str, ports: tuple[str, ...], address: str) -> Document:
    """Create a ClusterIP Service.

    \b
    Examples:
      steer create service clusterip web --tcp 80:8080
      steer create service clusterip db --clusterip None
    """
    return _service(name, "ClusterIP", ports, **({"clusterIP": address} if address else {}))


@generator("nodeport", failure="failed to create NodePort service")
@_ports_option
@click.option("--node-port", default=0, help="Port to open on every node.  [default: allocated automatically]")
def nodeport(name: str, ports: tuple[str, ...], node_port: int) -> Document:
    """Create a NodePort Service.

    \b
    Examples:
      steer create service nodeport web --tcp 80:8080 --node-port 30080
    """
    document = _service(name, "NodePort", ports)
    if node_port:
        for port in document["spec"]["ports"]:
            port["nodePort"] = node_port
    return document


@generator("loadbalancer", failure="failed to create LoadBalancer service")
@_ports_option
def loadbalancer(name: str, ports: tuple[str, ...]) -> Document:
    """Create a LoadBalancer Service.

    \b
    Examples:
      steer create service loadbalancer web --tcp 80:8080
    """
    return _service(name, "LoadBalancer", ports)


@generator("externalname", failure="failed to create ExternalName service")
@click.option("--external-name", "target", required=True, help="DNS name that the Service is an alias for.")
@_ports_option
def externalname(name: str, target: str, ports: tuple[str, ...]) -> Document:
    """Create an ExternalName Service.

    \b
    Examples:
      steer create service externalname db --external-name db.example.com
    """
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
    help="Routing rule. A path that ends with * is a prefix. Can be repeated.",
)
@click.option(
    "--default-backend", "default", default="", metavar="SERVICE:PORT", help="Backend for requests that match no rule."
)
@click.option("--class", "class_", default="", help="IngressClass to use.")
@click.option(
    "--annotation",
    "annotations",
    multiple=True,
    metavar="KEY=VALUE",
    help="Annotation for the Ingress. Can be repeated.",
)
def ingress(name: str, rules: tuple[str, ...], default: str, class_: str, annotations: tuple[str, ...]) -> Document:
    """Create an Ingress.

    \b
    Examples:
      steer create ingress web --rule 'example.com/*=web:80,tls=web-cert'
    """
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
        path, is_prefix = match["path"].removesuffix("*"), match["path"].endswith("*")
        hosts.setdefault(match["host"], []).append(
            {
                "path": path,
                "pathType": "Prefix" if is_prefix else "Exact",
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
    annotation_map = dict(annotation.partition("=")[::2] for annotation in annotations)
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": meta(name, **({"annotations": annotation_map} if annotation_map else {})),
        "spec": spec,
        "status": {"loadBalancer": {}},
    }
