"""`create namespace`, `quota`, `poddisruptionbudget`, `priorityclass`."""

from __future__ import annotations

import click

from steersman import quantity
from steersman.cli.common.options import pairs, several
from steersman.cli.objects.generators import generator, meta
from steersman.manifests import Document


@generator("namespace", namespaced=False)
def namespace(name: str) -> Document:
    """Create a Namespace."""
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": meta(name), "spec": {}, "status": {}}


@generator("quota", failure="failed to create quota")
@click.option(
    "--hard", default="", metavar="RESOURCE=QUANTITY,…", help="As much as there may be: pods=10,requests.cpu=4."
)
@several("--scopes", text="Only of what is in all these scopes, as BestEffort.")
def quota(name: str, hard: str, scopes: tuple[str, ...]) -> Document:
    """Create a ResourceQuota: `steer create quota few --hard pods=10,requests.cpu=4`."""
    spec: Document = {}
    for pair in filter(None, hard.split(",")):
        resource, equals, amount = pair.partition("=")
        if not equals:
            raise click.ClickException(f"Invalid argument syntax {pair}, expected <resource>=<value>")
        try:
            spec.setdefault("hard", {})[resource] = quantity.canonical(amount)
        except ValueError as error:
            raise click.ClickException(str(error)) from error
    if scopes:
        spec["scopes"] = list(scopes)
    return {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": meta(name), "spec": spec, "status": {}}


@generator("poddisruptionbudget", failure="failed to create poddisruptionbudget")
@click.option("--selector", default="", metavar="KEY=VALUE,…", help="Labels of the pods that it protects.")
@click.option("--min-available", "least", default="", help="How many must stay: a number, or 50%.")
@click.option("--max-unavailable", "most", default="", help="Or how many may be missing.")
def poddisruptionbudget(name: str, selector: str, least: str, most: str) -> Document:
    """Create a PodDisruptionBudget: `steer create pdb web --selector app=web --min-available 1`."""
    if not selector:
        raise click.ClickException("a selector must be specified")
    if not least and not most:
        raise click.ClickException("one of min-available or max-unavailable must be specified")
    if least and most:
        raise click.ClickException("min-available and max-unavailable cannot be both specified")
    amount = least or most
    limit = {"minAvailable" if least else "maxUnavailable": int(amount) if amount.isdecimal() else amount}
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": meta(name),
        "spec": {"selector": {"matchLabels": pairs(selector)}, **limit},
        "status": {"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0},
    }


@generator("priorityclass", failure="failed to create priorityclass", namespaced=False)
@click.option("--value", default=0, help="The higher, the sooner its pods are placed.")
@click.option("--description", default="", help="When it is to be used.")
@click.option("--global-default", is_flag=True, help="Of pods that name no class.")
@click.option(
    "--preemption-policy",
    default="PreemptLowerPriority",
    show_default=True,
    help="Never: its pods wait rather than push others out.",
)
def priorityclass(name: str, value: int, description: str, global_default: bool, preemption_policy: str) -> Document:
    """Create a PriorityClass: `steer create priorityclass high --value 1000`."""
    document: Document = {
        "apiVersion": "scheduling.k8s.io/v1",
        "kind": "PriorityClass",
        "metadata": meta(name),
        "value": value,
        "preemptionPolicy": preemption_policy,
    }
    return (
        document
        | ({"description": description} if description else {})
        | ({"globalDefault": True} if global_default else {})
    )
