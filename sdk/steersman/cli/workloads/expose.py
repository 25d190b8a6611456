"""`expose`: a Service for what a workload, a pod or another Service has."""

from __future__ import annotations

from typing import Any, Final

import click

from steersman.cli.common.manifests import files_option, read_manifests, recursive_option, targets_of
from steersman.cli.common.mergepatch import overridden, overrides_option
from steersman.cli.common.options import pairs
from steersman.cli.common.session import Session, Target, namespace_for, targets
from steersman.cli.objects.generators import meta
from steersman.cli.objects.generators.services import target_port
from steersman.cli.objects.writes import WriteOptions, writes
from steersman.client import AsyncClient
from steersman.manifests import Document

KINDS: Final = ("Deployment", "Pod", "ReplicaSet", "ReplicationController", "Service")
NAME_LENGTH: Final = 63  # of a Service, which is a part of a host's name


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
    """A Service with ports (number, protocol), each leading to the same number or to `target`. Raises
    click.ClickException.
    """
    made: list[Document] = [
        {
            "port": number,
            "protocol": protocol or its_own or "TCP",
            "targetPort": target_port(target) if target else number,
        }
        for number, its_own in ports
    ]
    if len(made) > 1:
        made = [{"name": f"port-{i}", **port} for i, port in enumerate(made, start=1)]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": meta(name, **({"labels": labels} if labels else {})),
        "spec": {"ports": made, "selector": selector, **{key: value for key, value in spec.items() if value}},
        "status": {"loadBalancer": {}},
    }


def selector_of(document: Document) -> dict[str, str]:
    """The labels by which an object's pods are found. Raises click.ClickException."""
    kind, spec = document["kind"], document.get("spec") or {}
    if kind not in KINDS:
        raise click.ClickException(f"cannot expose a {kind}")
    if kind == "Pod":
        found = document["metadata"].get("labels")
        if not found:
            raise click.ClickException("the pod has no labels and cannot be exposed")
        return dict(found)
    selector = spec.get("selector") or {}
    if kind in ("Deployment", "ReplicaSet"):
        if selector.get("matchExpressions"):
            raise click.ClickException("couldn't convert expressions to a map-based selector: give --selector")
        selector = selector.get("matchLabels") or {}
    if not selector:
        raise click.ClickException(
            "couldn't retrieve selectors via --selector flag or introspection: the object has none"
        )
    return dict(selector)


def ports_of(document: Document) -> list[tuple[int, str]]:
    """The ports, with their protocols, that an object has."""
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
@click.option("--name", default="", help="Of the Service; the object's when not given.")
@click.option("--port", default="", help="On which it answers; the object's own when not given. Several with commas.")
@click.option("--target-port", default="", help="The pods' port, by number or name; the same when not given.")
@click.option("--protocol", default="", help="TCP, UDP or SCTP.")
@click.option("--type", "kind", default="", help="ClusterIP, NodePort, LoadBalancer or ExternalName.")
@click.option("--selector", default="", metavar="KEY=VALUE,…", help="Labels of the pods, instead of the object's.")
@click.option(
    "-l", "--labels", default="", metavar="KEY=VALUE,…", help="Labels of the Service, instead of the object's."
)
@click.option("--cluster-ip", default="", help="Its address; None: names lead to the pods themselves.")
@click.option("--external-ip", default="", help="One more address, which the nodes have.")
@click.option("--load-balancer-ip", default="", help="The address that a load balancer shall give it.")
@click.option("--session-affinity", default="", help="ClientIP: a client stays with its pod.")
@overrides_option
@writes("steer-expose", save_config=True)
@click.pass_obj
def expose(
    session: Session, /, what: tuple[str, ...], files: tuple[str, ...], how: WriteOptions, **options: Any
) -> None:
    """Make a Service for a workload's pods: `steer expose deploy/web --port 80 --target-port 8080`."""

    async def work(client: AsyncClient) -> None:
        if files:
            chosen = await targets_of(session, client, read_manifests(files, recursive=options["recursive"]))
        else:
            chosen = [(target, namespace_for(target.info, session)) for target in await targets(session, client, what)]
        for target, namespace in chosen:
            if not target.names:
                raise click.ClickException("resource(s) were provided, but no name was specified")
            for name in target.names:
                document = await client.get(target.key, name, namespace, timeout=session.timeout)
                await how.create(session, client, _exposed(session, target, document, options), "exposed")

    session.run(work)


def _exposed(session: Session, target: Target, document: Document, options: dict[str, Any]) -> Document:
    if target.info.kind not in KINDS:
        raise click.ClickException(f"cannot expose a {target.info.kind}")
    selector = pairs(options["selector"]) if options["selector"] else selector_of(document)
    try:
        ports = [(int(port), "") for port in options["port"].split(",")] if options["port"] else ports_of(document)
    except ValueError:
        raise click.ClickException(
            f"invalid --port {options['port']}: write a number, or several with commas"
        ) from None
    if not ports and options["cluster_ip"] != "None":
        raise click.UsageError("couldn't find port via --port flag or introspection")
    made = service_of(
        options["name"] or document["metadata"]["name"][:NAME_LENGTH],
        ports,
        selector,
        protocol=options["protocol"],
        target=options["target_port"],
        labels=pairs(options["labels"]) if options["labels"] else document["metadata"].get("labels"),
        type=options["kind"],
        clusterIP=options["cluster_ip"],
        externalIPs=[options["external_ip"]] if options["external_ip"] else [],
        loadBalancerIP=options["load_balancer_ip"],
        sessionAffinity=options["session_affinity"],
    )
    if session.explicit_namespace:
        made["metadata"]["namespace"] = session.namespace
    return overridden(made, options["overrides"])
