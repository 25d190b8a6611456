"""`create namespace`, `quota`, `poddisruptionbudget`, `priorityclass`."""

from __future__ import annotations

import click

from steersman import quantity
from steersman.document import Document
from steersman_cli.commands.objects.generators import generator, meta
from steersman_cli.framework.options import list_option, parse_pairs


@generator("namespace", namespaced=False)
def namespace(name: str) -> Document:
    """Create a Namespace.

    \b
    Examples:
      steer create namespace shop
    """
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": meta(name), "spec": {}, "status": {}}


@generator("quota", failure="failed to create quota")
@click.option("--hard", default="", metavar="RESOURCE=QUANTITY,…", help="Hard limits, such as pods=10,requests.cpu=4.")
@list_option("--scopes", text="Count only objects that match all of these scopes, such as BestEffort.")
def quota(name: str, hard: str, scopes: tuple[str, ...]) -> Document:
    """Create a ResourceQuota.

    \b
    Examples:
      steer create quota team --hard pods=10,requests.cpu=4
    """
    spec: Document = {}
    for pair in filter(None, hard.split(",")):
        resource, equals, amount = pair.partition("=")
        if not equals:
            raise click.ClickException(f"Invalid argument syntax {pair}, expected <resource>=<value>")
        spec.setdefault("hard", {})[resource] = quantity.canonical(amount)
    if scopes:
        spec["scopes"] = list(scopes)
    return {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": meta(name), "spec": spec, "status": {}}


@generator("poddisruptionbudget", failure="failed to create poddisruptionbudget")
@click.option("--selector", default="", metavar="KEY=VALUE,…", help="Label selector for the pods to protect.")
@click.option(
    "--min-available", "least", default="", help="Minimum number or percentage of pods that must be available."
)
@click.option(
    "--max-unavailable", "most", default="", help="Maximum number or percentage of pods that may be unavailable."
)
def poddisruptionbudget(name: str, selector: str, least: str, most: str) -> Document:
    """Create a PodDisruptionBudget.

    \b
    Examples:
      steer create poddisruptionbudget web --selector app=web --min-available 1
    """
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
        "spec": {"selector": {"matchLabels": parse_pairs(selector)}, **limit},
        "status": {"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0},
    }


@generator("priorityclass", failure="failed to create priorityclass", namespaced=False)
@click.option("--value", default=0, help="Priority value. Pods with higher values are scheduled first.")
@click.option("--description", default="", help="Description of when to use this class.")
@click.option("--global-default", is_flag=True, help="Use this class for pods that specify no priority class.")
@click.option(
    "--preemption-policy",
    default="PreemptLowerPriority",
    show_default=True,
    help="PreemptLowerPriority or Never. With Never, pods wait instead of preempting others.",
)
def priorityclass(name: str, value: int, description: str, global_default: bool, preemption_policy: str) -> Document:
    """Create a PriorityClass.

    \b
    Examples:
      steer create priorityclass high --value 1000
    """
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
