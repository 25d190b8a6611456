"""`expose`: create a Service for a workload, a pod or another Service."""

from __future__ import annotations

from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.generators import meta
from steersman_cli.commands.objects.generators.services import target_port
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.framework.manifests import files_option, recursive_option, select_manifests
from steersman_cli.framework.options import parse_pairs
from steersman_cli.framework.overrides import overridden, overrides_option
from steersman_cli.framework.session import Session, Target, namespace_for, targets

KINDS: Final = ("Deployment", "Pod", "ReplicaSet", "ReplicationController", "Service")
MAX_NAME_LENGTH: Final = 63  # a Service's name is a DNS label


def service_of(
    name: str,
    ports: list[tuple[int, str]],
    selector: dict[str, str],
    *,
    protocol: str = "",
    target: str = "",
    labels: dict[str, str] | None = None,
    **spec: Any,
) -> Document:
    """Build a Service from (number, protocol) pairs. Raises click.ClickException.

    The target port is `target`, or else the port's own number.
    """
    service_ports: list[Document] = [
        {
            "port": number,
            "protocol": protocol or port_protocol or "TCP",
            "targetPort": target_port(target) if target else number,
        }
        for number, port_protocol in ports
    ]
    if len(service_ports) > 1:
        service_ports = [{"name": f"port-{i}", **port} for i, port in enumerate(service_ports, start=1)]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": meta(name, **({"labels": labels} if labels else {})),
        "spec": {"ports": service_ports, "selector": selector, **{key: value for key, value in spec.items() if value}},
        "status": {"loadBalancer": {}},
    }


def selector_of(document: Document) -> dict[str, str]:
    """Return the labels that select an object's pods. Raises click.ClickException."""
    kind, spec = document["kind"], document.get("spec") or {}
    if kind == "Pod":
        labels = document["metadata"].get("labels")
        if not labels:
            raise click.ClickException("the pod has no labels and cannot be exposed")
        return dict(labels)
    selector = spec.get("selector") or {}
    if kind in ("Deployment", "ReplicaSet"):
        if selector.get("matchExpressions"):
            raise click.ClickException("couldn't convert expressions to a map-based selector: specify --selector")
        selector = selector.get("matchLabels") or {}
    if not selector:
        raise click.ClickException(
            "couldn't retrieve selectors via --selector flag or introspection: the object has none"
        )
    return dict(selector)


def ports_of(document: Document) -> list[tuple[int, str]]:
    """Return an object's ports as (number, protocol) pairs."""
    spec = document.get("spec") or {}
    if document["kind"] == "Service":
        return [(port["port"], port.get("protocol", "")) for port in spec.get("ports") or ()]
    pod = spec if document["kind"] == "Pod" else spec.get("template", {}).get("spec", {})
    ports = [port for container in pod.get("containers", ()) for port in container.get("ports") or ()]
    return [(port["containerPort"], port.get("protocol", "")) for port in ports]


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME | TYPE/NAME")
@files_option
@recursive_option
@click.option("--name", default="", help="Name of the Service.  [default: the exposed object's name]")
@click.option(
    "--port", default="", help="Ports of the Service, separated by commas.  [default: the exposed object's ports]"
)
@click.option(
    "--target-port",
    default="",
    help="Name or number of the container port to send traffic to.  [default: the same as --port]",
)
@click.option("--protocol", default="", help="Network protocol: TCP, UDP or SCTP.  [default: the port's, or TCP]")
@click.option(
    "--type",
    "kind",
    default="",
    help="Type of the Service: ClusterIP, NodePort, LoadBalancer or ExternalName.  [default: ClusterIP]",
)
@click.option(
    "--selector",
    default="",
    metavar="KEY=VALUE,…",
    help="Label selector of the Service.  [default: the exposed object's selector]",
)
@click.option(
    "-l",
    "--labels",
    default="",
    metavar="KEY=VALUE,…",
    help="Labels for the Service.  [default: the exposed object's labels]",
)
@click.option("--cluster-ip", default="", help="Cluster IP to assign, or None for a headless Service.")
@click.option("--external-ip", default="", help="Additional external IP address to accept traffic on.")
@click.option("--load-balancer-ip", default="", help="IP address to request from the load balancer.")
@click.option("--session-affinity", default="", help="Session affinity: None or ClientIP.")
@overrides_option
@write_options("steer-expose", save_config=True)
@click.pass_obj
def expose(
    session: Session, /, what: tuple[str, ...], files: tuple[str, ...], write_flags: WriteOptions, **options: Any
) -> None:
    """Expose a workload, pod or Service as a new Service.

    \b
    Examples:
      steer expose deploy/web --port 80 --target-port 8080
      steer expose deploy/web --type LoadBalancer --port 80
    """

    async def work(client: AsyncClient) -> None:
        if files:
            selected, _ = await select_manifests(
                session, client, what, {"files": files, "recursive": options["recursive"]}
            )
        else:
            selected = [
                (target, namespace_for(target.info, session)) for target in await targets(session, client, what)
            ]
        for target, namespace in selected:
            if not target.names:
                raise click.ClickException("resource(s) were provided, but no name was specified")
            for name in target.names:
                document = await client.get(target.key, name, namespace, timeout=session.timeout)
                await write_flags.create(session, client, _service_for(session, target, document, options), "exposed")

    session.run(work)


def _service_for(session: Session, target: Target, document: Document, options: dict[str, Any]) -> Document:
    if target.info.kind not in KINDS:
        raise click.ClickException(f"cannot expose a {target.info.kind}")
    selector = parse_pairs(options["selector"]) if options["selector"] else selector_of(document)
    try:
        ports = [(int(port), "") for port in options["port"].split(",")] if options["port"] else ports_of(document)
    except ValueError:
        raise click.ClickException(
            f"invalid --port {options['port']}: use a number, or several separated by commas"
        ) from None
    if not ports and options["cluster_ip"] != "None":
        raise click.UsageError("couldn't find port via --port flag or introspection")
    service = service_of(
        options["name"] or document["metadata"]["name"][:MAX_NAME_LENGTH],
        ports,
        selector,
        protocol=options["protocol"],
        target=options["target_port"],
        labels=parse_pairs(options["labels"]) if options["labels"] else document["metadata"].get("labels"),
        type=options["kind"],
        clusterIP=options["cluster_ip"],
        externalIPs=[options["external_ip"]] if options["external_ip"] else [],
        loadBalancerIP=options["load_balancer_ip"],
        sessionAffinity=options["session_affinity"],
    )
    if session.explicit_namespace:
        service["metadata"]["namespace"] = session.namespace
    return overridden(service, options["overrides"])
