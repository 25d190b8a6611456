"""`run`: create one pod, and optionally attach to it."""

from __future__ import annotations

import asyncio
import re
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from typing import Any, Final

import click
from click.core import ParameterSource

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Pod
from steersman_cli.commands.containers import fromstart
from steersman_cli.commands.containers.attach import new_container_options
from steersman_cli.commands.objects.delete import Deletion, cascade_option, effective_grace, grace_option
from steersman_cli.commands.objects.generators import meta
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.commands.workloads.expose import service_of
from steersman_cli.framework.errors import print_errors
from steersman_cli.framework.options import list_option, parse_pairs
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.overrides import overridden, overrides_option
from steersman_cli.framework.session import Session, Target
from steersman_cli.framework.units import duration_option

RESTART_POLICIES: Final = ("Always", "OnFailure", "Never")
_REMOVAL_FLAGS: Final = ("cascade", "grace_period", "force", "wait", "timeout")
_IMAGE: Final = re.compile(r"[A-Za-z0-9][\w.:/@\-]*")


def pod_of(name: str, command: list[str], options: dict[str, Any]) -> Document:
    """Build the pod from the command's arguments and options. Raises click.ClickException."""
    if _IMAGE.fullmatch(options["image"]) is None:
        raise click.ClickException(f'Invalid image name "{options["image"]}": invalid reference format')
    container: Document = {"name": name, "image": options["image"], "resources": {}}
    if command:
        container["command" if options["command"] else "args"] = command
    if options["port"]:
        container["ports"] = [{"containerPort": options["port"]}]
    for variable in options["env"]:
        key, equals, value = variable.partition("=")
        if not key or not equals:
            raise click.ClickException(f"invalid env: {variable}")
        container.setdefault("env", []).append({"name": key, "value": value})
    if options["image_pull_policy"]:
        container["imagePullPolicy"] = options["image_pull_policy"]
    if options["privileged"]:
        container["securityContext"] = {"privileged": True}
    if options["stdin"]:
        container |= {"stdin": True} | ({} if options["leave_stdin_open"] else {"stdinOnce": True})
    if options["tty"]:
        container["tty"] = True
    extra_metadata = {"annotations": parse_pairs(",".join(options["annotations"]))} if options["annotations"] else {}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": meta(
            name, labels=parse_pairs(options["labels"]) if options["labels"] else {"run": name}, **extra_metadata
        ),
        "spec": {"containers": [container], "dnsPolicy": "ClusterFirst", "restartPolicy": options["restart"]},
        "status": {},
    }


@click.command()
@click.argument("words", nargs=-1, metavar="NAME [-- ARG…]")
@click.option("--image", required=True, help="Image for the container.")
@click.option(
    "--command", is_flag=True, help="Use the arguments after -- as the container's command instead of its args."
)
@click.option("--port", default=0, help="Port that the container exposes.")
@click.option("--expose", is_flag=True, help="Also create a ClusterIP Service for the pod. Requires --port.")
@new_container_options
@click.option("-l", "--labels", default="", metavar="KEY=VALUE,…", help="Labels for the pod.  [default: run=NAME]")
@list_option("--annotations", metavar="KEY=VALUE", text="Annotations for the pod.")
@click.option(
    "--restart",
    default="Always",
    show_default=True,
    metavar="|".join(RESTART_POLICIES),
    help="Restart policy of the pod.",
)
@click.option("--privileged", is_flag=True, help="Run the container in privileged mode.")
@click.option("--leave-stdin-open", is_flag=True, help="Keep standard input open after the first attach ends.")
@click.option("--rm", is_flag=True, help="Delete the pod after it exits. Requires --attach or -i.")
@duration_option("--pod-running-timeout", default=60.0, text="How long to wait for the pod to be running.")
@cascade_option
@grace_option
@click.option("--force", is_flag=True, help="With --rm, remove the pod from the API immediately.")
@click.option("--wait/--no-wait", default=True, show_default=True, help="With --rm, wait until the pod is gone.")
@duration_option("--timeout", default=0.0, text="With --rm, how long to wait until the pod is gone. 0 means no limit.")
@overrides_option
@write_options("steer-run", save_config=True)
@click.pass_obj
def run(session: Session, /, words: tuple[str, ...], write_flags: WriteOptions, **options: Any) -> int:
    """Run an image in a new pod.

    \b
    Examples:
      steer run web --image nginx --port 80
      steer run shell -it --rm --restart Never --image busybox -- sh
    """
    if not words:
        raise click.UsageError("NAME is required for run")
    attach = options["stdin"] if options["attach"] is None else options["attach"]
    if options["restart"] not in RESTART_POLICIES:
        raise click.UsageError(f"invalid restart policy: {options['restart']}")
    if options["tty"] and not options["stdin"]:
        raise click.UsageError("-i/--stdin is required for containers with -t/--tty=true")
    if options["expose"] and not options["port"]:
        raise click.UsageError("--port must be set when exposing a service")
    if options["rm"] and not attach:
        raise click.UsageError("--rm should only be used for attached containers")
    if attach and write_flags.dry_run != "none":
        raise click.UsageError(
            "--dry-run=[server|client] can't be used with attached containers options (--attach, --stdin, or --tty)"
        )
    name, *command = words
    pod = overridden(pod_of(name, command, options), options["overrides"])
    if attach:
        fromstart.delay_start(pod)
    documents = [pod]
    if options["expose"]:
        documents.insert(0, service_of(name, [(options["port"], "")], pod["metadata"]["labels"]))
    for document in documents:
        if session.explicit_namespace:
            document["metadata"]["namespace"] = session.namespace
    options["grace_period"] = effective_grace(options["grace_period"], force=options["force"])
    if not options["rm"]:
        _warn_about_removal_flags()
    if write_flags.dry_run == "client":
        for document in documents:
            write_flags.print_result(write_flags.prepared(document), "created")
        return 0

    async def work(client: AsyncClient) -> int:
        for document in documents:
            if attach:
                await write_flags.request(session, client, document)
            else:
                await write_flags.create(session, client, document)
        if not attach:
            return 0
        try:
            return await _attach_until_exit(session, client, pod["metadata"]["name"], options)
        finally:
            if options["rm"]:
                await _delete_objects(session, client, documents, options)

    return session.run(work)


def _warn_about_removal_flags() -> None:
    context = click.get_current_context()
    print_warnings(
        f"--{name.replace('_', '-')} has no effect without --rm"
        for name in _REMOVAL_FLAGS
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE
    )


async def _attach_until_exit(session: Session, client: AsyncClient, name: str, options: dict[str, Any]) -> int:
    """Relay the pod's streams until it ends; return its exit code if it is not restarted."""
    try:
        async with asyncio.timeout(options["pod_running_timeout"]):
            pod = await _wait_for_pod(session, client, name, fromstart.is_ready)
    except TimeoutError:
        raise click.ClickException("timed out waiting for the condition") from None
    try:
        await fromstart.relay(client, pod, stdin=options["stdin"], terminal=options["tty"], quiet=options["quiet"])
    except fromstart.CannotStartError as error:
        print_errors(error)
        return fromstart.START_FAILED
    if options["restart"] != "Never" or options["leave_stdin_open"]:
        return 0
    pod = await _wait_for_pod(session, client, name, lambda pod: pod.finished)
    ended = pod.status.container_statuses[0].state.terminated if pod.status.container_statuses else None
    if ended is None or not ended.exit_code:
        return 0 if pod.status.phase == "Succeeded" else 1
    print_line(f"pod {pod.namespace}/{name} terminated ({ended.reason})", err=True)
    return int(ended.exit_code)


async def _wait_for_pod(session: Session, client: AsyncClient, name: str, condition: Callable[[Pod], bool]) -> Pod:
    async for event in client.watch(Pod, session.namespace, fields=f"metadata.name={name}"):
        pod: Pod = event.object
        if event.type == "DELETED":
            raise click.ClickException(f'pod "{name}" was deleted')
        if condition(pod):
            return pod
    raise AssertionError("the watch ended unexpectedly")


async def _delete_objects(
    session: Session, client: AsyncClient, documents: list[Document], options: dict[str, Any]
) -> None:
    kinds = [await session.kind(client, document["kind"]) for document in documents]
    selected = [
        (Target(info, (document["metadata"]["name"],)), session.namespace)
        for info, document in zip(kinds, documents, strict=True)
    ]
    deletion = Deletion(
        options["cascade"],
        options["grace_period"],
        wait=options["wait"],
        timeout=options["timeout"],
        missing_is_fine=True,
        quiet=options["quiet"],
    )
    with redirect_stdout(sys.stderr):  # standard output belongs to the container
        await deletion.run(session, client, selected)
