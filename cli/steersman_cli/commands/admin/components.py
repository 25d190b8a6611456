"""`steer cluster components`: chooses who serves the Ingresses and LoadBalancer Services that name no built-in class."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Namespace
from steersman.types.ingress import Ingress
from steersman_cli.framework.confirmation import ask, confirm, yes_option
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line, print_rows
from steersman_cli.framework.session import Session
from steersman_common.components import effects, ingressclass, switches
from steersman_common.components.effects import State
from steersman_common.components.switches import DISABLED, ENABLED, INGRESS
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER

SUBJECTS: Final = {switches.INGRESS: "Ingresses", switches.BALANCER: "LoadBalancer Services"}


class Handover(NamedTuple):
    """The Ingresses that have a built-in class only by default, and the class that they would get, or ""."""

    ingresses: Sequence[Document] = ()
    new_class: str = ""


def plan_handover(state: State) -> Handover:
    """The new class is the other default class, or else the only other class. Traefik also serves Ingresses without one."""
    rule = state.rule
    ingresses = [
        document
        for document in state.ingresses
        if rule.names_our_class(Ingress.from_dict(document)) and ingressclass.has_class_by_default(document)
    ]
    others = [item["metadata"] for item in state.classes if item["spec"].get("controller") != BUILT_IN_CONTROLLER]
    defaults = [item for item in others if (item.get("annotations") or {}).get(ingressclass.DEFAULT) == "true"]
    candidates = defaults or others
    return Handover(ingresses, candidates[0]["name"] if len(candidates) == 1 else "")


def _describe_handover(state: State, handover: Handover) -> list[str]:
    outcome = f"get the class {handover.new_class}" if handover.new_class else "have no class, and need your controller"
    return [
        f"{effects.label('ingress', document)} would {outcome}{effects.lost_protections(state, document)}"
        for document in handover.ingresses
    ]


def _summary(settings: Mapping[str, str]) -> list[dict[str, Any]]:
    rows = []
    for component in switches.COMPONENTS:
        switch = switches.read(component, settings)
        detection = switch.detection
        rows.append(
            {
                "name": component,
                "choice": switch.choice,
                "takesNewObjects": switch.takes_new_objects,
                "addOn": detection.project if detection else "",
                "installed": bool(switch.installed),
                "evidence": detection.evidence if detection else "",
            }
        )
    return rows


def _print_summary(settings: Mapping[str, str]) -> None:
    rows = [["NAME", "CHOICE", "SERVES", "ADD-ON"]]
    for row in _summary(settings):
        serves = f"{SUBJECTS[row['name']]} of its own class"
        if row["takesNewObjects"]:
            serves = f"all {SUBJECTS[row['name']]} that no other controller has"
        elif not row["choice"]:
            serves += ", and those that it already had"
        add_on = f"{row['addOn']} ({row['evidence'] if row['installed'] else 'removed'})" if row["addOn"] else "<none>"
        rows.append([row["name"], row["choice"] or "<none>", serves, add_on])
    print_rows(rows)


def _choices(enable: Sequence[str], disable: Sequence[str]) -> dict[str, str]:
    """Return the annotations that the flags ask for."""
    try:
        enabled = switches.parse_components(enable)
        disabled = switches.parse_components(disable)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if both := set(enabled).intersection(disabled):
        raise click.UsageError(f"pass {' and '.join(sorted(both))} to either --enable or --disable")
    return {switches.CHOICES[name]: ENABLED if name in enabled else DISABLED for name in (*enabled, *disabled)}


async def _apply(client: AsyncClient, choices: Mapping[str, str], handover: Handover) -> None:
    """The switch comes first, so that the proxies do not take back an Ingress that has lost its class."""
    await client.patch(Namespace, effects.SYSTEM, {"metadata": {"annotations": dict(choices)}})
    for document in handover.ingresses:
        metadata = document["metadata"]
        patch = {"metadata": {"uid": metadata["uid"]}, "spec": {"ingressClassName": handover.new_class or None}}
        await client.patch(Ingress, metadata["name"], patch, metadata["namespace"])


@click.command()
@click.option("--disable", multiple=True, metavar="traefik,servicelb", help="Serve only objects of the built-in class.")
@click.option("--enable", multiple=True, metavar="traefik,servicelb", help="Also serve objects without that class.")
@click.option(
    "--hand-over/--no-hand-over",
    default=None,
    help="With --disable traefik, also give up the Ingresses that got the built-in class only by default.  "
    "[default: ask, or no with --yes]",
)
@click.option("--dry-run", is_flag=True, help="Only list what would change.")
@yes_option()
@format_option
@click.pass_obj
def components(
    session: Session,
    disable: tuple[str, ...],
    enable: tuple[str, ...],
    hand_over: bool | None,
    dry_run: bool,
    yes: bool,
    output: str,
) -> None:
    """Show or choose who serves Ingresses and LoadBalancer Services.

    As in k3s, traefik stands for the built-in proxies, and servicelb for the built-in load balancers. A disabled
    component serves only the objects that name its class. Before a change, the command lists the objects that would
    stop, start or lose a protection, and asks for confirmation.

    \b
    Examples:
      steer cluster components
      steer cluster components --disable traefik,servicelb
      steer cluster components --enable traefik --dry-run
    """
    choices = _choices(enable, disable)
    disables_ingress = choices.get(switches.CHOICES[INGRESS]) == DISABLED
    if hand_over and not disables_ingress:
        raise click.UsageError("--hand-over needs --disable traefik")

    def say(text: str) -> None:
        print_line(text, err=output in DATA_FORMATS)

    state = session.run(effects.read_state)
    settings = {**state.settings, **choices}
    changes = effects.of_settings(state, settings)
    for line in changes:
        say(line)
    handover = plan_handover(state) if disables_ingress else Handover()
    offers = _describe_handover(state, handover)
    if offers:
        say("These Ingresses got the built-in class only by default. With --hand-over:")
        for line in offers:
            say(f"  {line}")
    if choices and not dry_run:
        if hand_over is None and offers and not yes:
            hand_over = ask("Hand them over?", "--yes, with --hand-over or without it")
        if changes or (hand_over and offers):
            confirm("Make these changes?", yes=yes)
        session.run(lambda client: _apply(client, choices, handover if hand_over else Handover()))
        if offers:
            say("They were handed over." if hand_over else "The built-in proxies still serve them.")
    elif choices:
        say("Nothing was changed, because this is a dry run.")
    current = state.settings if dry_run else settings
    if output in DATA_FORMATS:
        print_data(output, {"components": _summary(current), "effects": changes, "handOver": offers})
    else:
        _print_summary(current)
