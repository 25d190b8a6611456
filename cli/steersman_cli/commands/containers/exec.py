"""`exec`: execute a command in a container."""

from __future__ import annotations

import sys
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.v1 import streams_pb2 as pb
from steersman_cli.commands.containers.podcontainers import container_of, pod_target, pod_timeout_option, pods_of
from steersman_cli.framework.manifests import read_manifests, targets_of
from steersman_cli.framework.options import container_option
from steersman_cli.framework.session import Session
from steersman_cli.framework.terminal import run_stream
from steersman_cli.framework.units import DURATION


@click.command(name="exec", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@click.option("-i", "--stdin", is_flag=True, help="Pass standard input to the container.")
@click.option("-t", "--tty", "terminal", is_flag=True, help="Allocate a TTY for the container.")
@container_option
@click.option("-q", "--quiet", is_flag=True, help="Print only the container's output.")
@click.option("-f", "--filename", default="", metavar="PATH", help="Manifest of the pod or workload.")
@pod_timeout_option
@click.option("-it", "-ti", "both", is_flag=True, hidden=True)
@click.argument("words", nargs=-1, required=True, type=click.UNPROCESSED, metavar="POD | TYPE/NAME -- COMMAND [ARG…]")
@click.pass_obj
def exec_(session: Session, /, stdin: bool, terminal: bool, both: bool, words: tuple[str, ...], **leading: Any) -> int:
    """Execute a command in a container.

    \b
    Examples:
      steer exec deploy/web -- hostname
      steer exec -it web-1 -c app -- sh
    """
    target_words, options, command = _exec_words(("--", *words) if leading["filename"] else words)  # click took the --
    options = leading | options
    stdin |= both or options["stdin"]
    terminal |= both or options["tty"]
    if not command:
        raise click.ClickException("you must specify at least one command for the container")

    if terminal and not (stdin and sys.stdin.isatty()):
        if not options["quiet"]:
            click.echo("Unable to use a TTY - input is not a terminal or the right kind of file", err=True)
        terminal = False

    async def work(client: AsyncClient) -> int:
        if options["filename"]:
            selected = await targets_of(session, client, read_manifests([options["filename"]]))
            if len(selected) > 1:
                raise click.ClickException("cannot exec into multiple objects at a time")
            target, session.namespace = selected[0]
            name = target.names[0]
        else:
            target, name = await pod_target(session, client, target_words)
        pod = (await pods_of(session, client, target, name, options["pod_running_timeout"]))[0]
        start = pb.ExecStart(
            namespace=pod.namespace,
            pod=pod.name,
            container=container_of(pod, options["container"], quiet=options["quiet"]),
            command=command,
            stdin=stdin,
            stdout=True,
            stderr=not terminal,
            tty=terminal,
            await_input_end=stdin and not terminal,
        )
        code = await run_stream(await client.exec(start), stdin=stdin, terminal=terminal)
        if code:
            click.echo(f"command terminated with exit code {code}", err=True)
        return code

    return session.run(work)


def _exec_words(words: tuple[str, ...]) -> tuple[list[str], dict[str, Any], list[str]]:
    """Split `deploy/web -it -- sh -c …`: the target, the options after it, and the command."""
    options: dict[str, Any] = {"stdin": False, "tty": False}
    target_words: list[str] = []
    rest = list(words)
    while rest and rest[0] != "--":
        word = rest.pop(0)
        if word.startswith(("--container=", "--pod-running-timeout=")):
            word, value = word.split("=", 1)
            rest.insert(0, value)
        if word in ("-i", "--stdin", "-it", "-ti"):
            options["stdin"] = True
            options["tty"] |= word in ("-it", "-ti")
        elif word in ("-t", "--tty"):
            options["tty"] = True
        elif word in ("-c", "--container") and rest:
            options["container"] = rest.pop(0)
        elif word in ("-q", "--quiet"):
            options["quiet"] = True
        elif word == "--pod-running-timeout" and rest:
            options["pod_running_timeout"] = DURATION.convert(rest.pop(0), None, None)
        elif word.startswith("-"):
            raise click.UsageError(f"unknown flag: {word}. Put the container's command after --")
        else:
            target_words.append(word)
    command = rest[1:]
    if not command and len(target_words) > 1:  # without --: the first word is the pod
        target_words, command = target_words[:1], target_words[1:]
    return target_words, options, command
