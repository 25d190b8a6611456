"""Asks the cluster for the kinds, names, namespaces and containers that complete a command line."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from steersman import config as configuration
from steersman._client.reads import Reads
from steersman.errors import ApiError
from steersman_cli.commands.containers.podcontainers import pod_target, pods_of
from steersman_cli.framework.session import Session, default_kubeconfig, namespace_for, targets
from steersman_cli.suggestions.line import KINDS, OPTION_KINDS, Line

TIMEOUT_S: Final = 3.0  # after this time, the shell gets no suggestions instead of hanging
MAX_NAMES: Final = 5000


def _session(options: dict[str, str], program: str) -> Session:
    file = options.get("--kubeconfig") or options.get("--config")
    if not file and ("--context" in options or program == "kubectl"):
        file = str(default_kubeconfig())
    return Session(
        cluster=options.get("--context") or options.get("--cluster", ""),
        namespace=options.get("--namespace") or options.get("-n", ""),
        config=Path(file).expanduser() if file else None,
        timeout=TIMEOUT_S,
    )


async def _names(session: Session, client: Reads, kind: str) -> list[str]:
    (target,) = await targets(session, client, [kind])
    listing = await client.list(target.key, namespace_for(target.info, session), limit=MAX_NAMES, stale_ok=True)
    return [document["metadata"]["name"] for document in listing.items]


async def _containers(session: Session, client: Reads, words: list[str]) -> list[str]:
    """The containers of the pod or workload that the first word names."""
    pod = (await pods_of(session, client, *await pod_target(session, client, [words[0].partition(":")[0]])))[0]
    return [
        container.name
        for container in (*pod.spec.containers, *pod.spec.init_containers, *pod.spec.ephemeral_containers)
    ]


async def _suggest(session: Session, client: Reads, line: Line, typed: str) -> list[str]:
    arguments, usage = line.arguments, line.usage
    if line.open_option in OPTION_KINDS:
        return await _names(session, client, OPTION_KINDS[line.open_option])
    if line.open_option == "--from":
        return [f"pod/{name}" for name in await _names(session, client, "pods")]
    if line.open_option:
        return await _containers(session, client, arguments) if arguments else []
    if "/" in typed and (usage[0] == "POD" or "TYPE" in usage):
        kind = typed.partition("/")[0]
        return [f"{kind}/{name}" for name in await _names(session, client, kind)]
    if usage[0] == "POD" and arguments:
        return await _containers(session, client, arguments) if "CONTAINER" in usage else []
    if usage[0].islower() and not arguments:  # a literal word, as in `taint nodes NAME`
        return [usage[0]]
    if usage[0] in KINDS:
        return [name for name in await _names(session, client, KINDS[usage[0]]) if name not in arguments]
    if not arguments:
        before, comma, _ = typed.rpartition(",")
        return sorted({f"{before}{comma}{info.plural}" for info in await session.kinds(client)})
    if "/" in arguments[0] or "NAME" not in usage:
        return []
    return [name for name in await _names(session, client, arguments[0]) if name not in arguments[1:]]


def from_cluster(line: Line, typed: str, program: str) -> list[str]:
    """Return the cluster's names that start with `typed`, or none if the cluster does not answer."""

    async def work(client: Reads) -> list[str]:
        async with asyncio.timeout(TIMEOUT_S):
            return await _suggest(session, client, line, typed)

    with suppress(ApiError, click.ClickException, configuration.ConfigError, OSError, ValueError):
        session = _session(line.options, program)
        return [name for name in session.read(work) if name.startswith(typed)]
    return []
