"""The flags for the labels, taints, provider ID and external address with which the agent registers its Node.

They are validated at start-up: the leader would refuse an invalid Node again and again, far from the flag that caused it.

The Node keeps a label that is later removed from `--node-labels`. The provider ID is set only once.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from ipaddress import IPv6Address
from typing import Any, Final

import click

from steersman_common.network.destinations import special_purpose
from steersman_common.network.ipfamilies import IPV6, canonical
from steersman_common.nodes.nodelabels import may_label
from steersman_common.text.names import label_value, qualified_name
from steersman_common.text.shell import shell_command
from steersman_node.network.hostipv6 import AUTO
from steersman_node.settings.registration import Registration

TAINT_EFFECTS: Final = ("NoSchedule", "PreferNoSchedule", "NoExecute")


def parse_labels(lists: Iterable[str]) -> dict[str, str]:
    """Comma-separated lists of KEY=VALUE. Raises click.BadParameter."""
    labels = {}
    for item in _items(lists):
        key, equals, value = item.partition("=")
        if not equals:
            raise click.BadParameter(f"{item!r} is not KEY=VALUE. For an empty value, write {item}=")
        _check_syntax(item, key, value)
        if not may_label(key):
            raise click.BadParameter(
                f"a node may not give itself the label {key}, because only administrators may set it. After the node "
                f"has joined, run `{shell_command('steer label node NAME {}', item)}`"
            )
        labels[key] = value
    return labels


def parse_taints(lists: Iterable[str]) -> tuple[dict[str, str], ...]:
    """Comma-separated lists of KEY[=VALUE]:EFFECT. Raises click.BadParameter."""
    taints: dict[tuple[str, str], dict[str, str]] = {}
    for item in _items(lists):
        pair, _, effect = item.partition(":")
        key, _, value = pair.partition("=")
        if effect not in TAINT_EFFECTS:
            raise click.BadParameter(f"{item!r} is not KEY[=VALUE]:EFFECT. The effects are {', '.join(TAINT_EFFECTS)}")
        _check_syntax(item, key, value)
        if (key, effect) in taints:
            raise click.BadParameter(f"{key}:{effect} is listed twice: a node has one taint for each key and effect")
        taints[key, effect] = {"key": key, "effect": effect} | ({"value": value} if value else {})
    return tuple(taints.values())


def _parse_address(text: str) -> str:
    if text and not canonical(text):
        raise click.BadParameter(f"{text!r} is not an IP address")
    return canonical(text)


def _parse_ipv6(text: str) -> str:
    if text in ("", AUTO):
        return text
    if not IPV6.addresses([text]) or special_purpose(IPv6Address(text)) or IPv6Address(text).ipv4_mapped:
        raise click.BadParameter(f"{text!r} is neither {AUTO} nor a global or unique local IPv6 address")
    return canonical(text)


def _items(lists: Iterable[str]) -> Iterator[str]:
    return filter(None, (item.strip() for text in lists for item in text.split(",")))


def _check_syntax(item: str, key: str, value: str) -> None:
    if problem := qualified_name(key) or label_value(value):
        raise click.BadParameter(f"{item!r}: {problem}")


_OPTIONS: Final = (
    click.option(
        "--node-labels",
        "--node-label",
        multiple=True,
        metavar="KEY=VALUE",
        callback=lambda _context, _parameter, lists: parse_labels(lists),
        help="Labels for this node, separated by commas. Can be repeated. Reserved labels, such as "
        "node-role.kubernetes.io/*, are refused.",
    ),
    click.option(
        "--register-with-taints",
        "--node-taint",
        multiple=True,
        metavar="KEY[=VALUE]:EFFECT",
        callback=lambda _context, _parameter, lists: parse_taints(lists),
        help="Taints for this node, separated by commas. Can be repeated. They apply only when the Node is created.",
    ),
    click.option("--provider-id", default="", help="ID of this machine at its cloud provider, such as hcloud://4711."),
    click.option(
        "--node-external-ip",
        default="",
        metavar="IP",
        callback=lambda _context, _parameter, text: _parse_address(text),
        help="Public address of this node, if it differs from --address. Ingresses and LoadBalancer Services report it.",
    ),
    click.option(
        "--node-ipv6",
        default="",
        metavar="IP|auto",
        callback=lambda _context, _parameter, text: _parse_ipv6(text),
        help="IPv6 address of this node, besides an IPv4 --address. Ingresses report it, and their ports are opened in "
        "the IPv6 firewall.  [default: auto in a dual-stack cluster]",
    ),
)


def registration_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the flags to a command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def pop_settings(options: dict[str, Any]) -> Registration:
    """Remove the flags' values from a command's options."""
    return Registration(
        options.pop("node_labels"),
        options.pop("register_with_taints"),
        options.pop("provider_id"),
        options.pop("node_external_ip"),
        options.pop("node_ipv6"),
    )
