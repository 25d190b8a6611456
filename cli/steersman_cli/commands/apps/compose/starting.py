"""`compose up`, `compose start` and `compose restart`."""

from __future__ import annotations

# Only an attached `up` prints logs or watches files.
__lazy_modules__ = ["steersman_cli.commands.apps.compose", "steersman_cli.commands.apps.compose.logs"]

import asyncio
import math
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.apps.compose import imagevolumes, watch
from steersman_cli.commands.apps.compose.images import build_services, pull_services
from steersman_cli.commands.apps.compose.invocation import Invocation, allow_unsupported_option
from steersman_cli.commands.apps.compose.logs import LogFollower, LogStyle
from steersman_cli.commands.apps.compose.ports import print_published_ports
from steersman_cli.commands.apps.compose.selection import say
from steersman_cli.commands.apps.compose.stopping import stop_services, timeout_option
from steersman_cli.compose.conversion._claims import SERVICE
from steersman_cli.compose.conversion._sharing import missing_owner
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _publication
from steersman_cli.compose.releases._states import POLL_S, not_stopped
from steersman_cli.compose.releases.running import START_TIMEOUT_S, UpOptions
from steersman_cli.framework.interrupt import sigterm_as_ctrl_c
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.units import DURATION
from steersman_common.process.cancellation import cancel_and_wait

EVENT_POLLS: Final = 15  # a node may drop events, so `up` waits only a few seconds for them
# Events that Docker would report as an error of `up`, or that announce a loss of data.
_REPORTED_EVENTS: Final = (
    "AllocationFailed",
    "NoLoadBalancerAddresses",
    "PortTaken",
    "ImageVolumeNotKept",
    "UnknownCapability",
)
_CONFLICTS: Final = (
    ("force_recreate", "no_recreate"),
    ("renew_anon_volumes", "no_recreate"),
    ("build", "no_build"),
    *(
        (background, foreground)
        for background in ("detach", "wait")
        for foreground in ("watch", "exit_code_from", "abort_on_container_exit", "abort_on_container_failure")
    ),
)

wait_option = click.option(
    "--wait",
    is_flag=True,
    help="Return when the services are running and healthy, and fail if one exits or is unhealthy.",
)
wait_timeout_option = click.option(
    "--wait-timeout",
    type=DURATION,
    default="5m",
    show_default=True,
    callback=lambda _context, _option, seconds: seconds or math.inf,
    help="How long to wait for all services to start. 0 means no limit.",
)


@click.command()
@click.argument("services", nargs=-1)
@click.option("-d", "--detach", is_flag=True, help="Run in the background instead of following the logs.")
@wait_option
@wait_timeout_option
@click.option("--build", is_flag=True, help="Rebuild images before starting.")
@click.option("--no-build", is_flag=True, help="Do not build missing images.")
@click.option(
    "--pull",
    type=click.Choice(["always", "missing", "never"]),
    help="Pull images before starting.  [default: each service's pull_policy]",
)
@click.option("--no-deps", is_flag=True, help="Do not start the services' dependencies.")
@click.option("--force-recreate", is_flag=True, help="Replace containers even if nothing has changed.")
@click.option("--no-recreate", is_flag=True, help="Keep existing containers even if their configuration has changed.")
@click.option("-V", "--renew-anon-volumes", is_flag=True, help="Delete the data of anonymous volumes.")
@click.option("--remove-orphans", is_flag=True, help="Remove services that are no longer in the Compose file.")
@click.option(
    "--scale", multiple=True, metavar="SERVICE=NUMBER", help="Run this many containers of a service. Can be repeated."
)
@click.option("--abort-on-container-exit", is_flag=True, help="Stop all services when a container exits.")
@click.option("--abort-on-container-failure", is_flag=True, help="Stop all services when a container fails.")
@click.option(
    "--exit-code-from", metavar="SERVICE", help="Exit with this service's exit code. Implies --abort-on-container-exit."
)
@click.option(
    "-w", "--watch", is_flag=True, help="Update the services when their files change, as `compose watch` does."
)
@click.option(
    "--publish",
    is_flag=True,
    help="Confirm that `x-ports` makes this project public. Needed once, if `up` warns that it is unpublished.",
)
@allow_unsupported_option
@Invocation.passed
def up(invocation: Invocation, /, services: tuple[str, ...], **flags: Any) -> int:
    """Build missing images, and start the services and their dependencies in order.

    Only containers whose configuration or image has changed are replaced. Nothing is started if the file has a key
    that is not supported and is unsafe to ignore.

    If the release fails and a service has `deploy.update_config.failure_action: rollback`, the project goes back to its
    previous release. `up` waits for such services even with --detach.

    \b
    Examples:
      steer compose up --detach
      steer compose up --wait --remove-orphans
      steer compose up --build --scale worker=3 worker
    """
    for first, second in _CONFLICTS:
        if flags[first] and flags[second]:
            raise click.UsageError(f"--{first} and --{second} cannot be used together".replace("_", "-"))
    invocation.publish = flags["publish"]
    named = invocation.select(services)
    selected = named if flags["no_deps"] else invocation.project.with_dependencies(named)
    if flags["exit_code_from"] not in (None, *selected):
        raise click.UsageError(f"--exit-code-from: the service {flags['exit_code_from']} is not being started")
    _scale(invocation, flags["scale"])
    watcher = watch.Watcher(invocation, selected) if flags["watch"] else None
    if flags["pull"] in ("missing", "never"):
        for name in selected:
            invocation.project = invocation.project.with_service(name, pull_policy=flags["pull"])
    invocation.converted(invocation.project, selected, watching=flags["watch"])  # refuses the file before any build
    if flags["detach"] or flags["wait"]:
        with sigterm_as_ctrl_c(), invocation.locked("up", create_namespace=True):
            conversion, options = _prepare(invocation, named, selected, flags)
            invocation.run(lambda client: _start(invocation, client, conversion, options, flags["wait_timeout"]))
        return 0
    with invocation.locked("up", create_namespace=True):
        conversion, options = _prepare(invocation, named, selected, flags)
        with suppress(KeyboardInterrupt):
            return invocation.run(lambda client: _attached(invocation, client, conversion, options, flags, watcher))
    say("\nStopping the services. Use `up --detach` to leave them running.")
    with invocation.locked("stop"):
        invocation.run(lambda client: stop_services(invocation, client, named))
    raise click.exceptions.Exit(130)


def _prepare(
    invocation: Invocation, named: Sequence[str], selected: Sequence[str], flags: dict[str, Any]
) -> tuple[Conversion, UpOptions]:
    """Pull, build and convert the `selected` services."""
    if flags["pull"] == "always":
        pull_services(invocation, selected)
    if not flags["no_build"]:
        build_services(invocation, selected, rebuild=flags["build"])
    conversion = imagevolumes.converted(
        invocation,
        invocation.project,
        _created(invocation, selected) if flags["no_recreate"] else selected,
        forced=named if flags["force_recreate"] or flags["renew_anon_volumes"] else (),
        timeout_s=flags["wait_timeout"],
    )
    options = UpOptions(
        wait=flags["wait"],
        no_deps=flags["no_deps"],
        force_recreate=flags["force_recreate"],
        no_recreate=flags["no_recreate"],
        renew_anonymous_volumes=flags["renew_anon_volumes"],
        remove_orphans=flags["remove_orphans"],
    )
    return conversion, options


def _created(invocation: Invocation, services: Sequence[str]) -> list[str]:
    """Return the services that `start` creates from the file. The others keep their configuration."""
    existing = invocation.run(lambda client: invocation.remover(client).services())
    return [name for name in services if name not in existing or existing[name].kind == "jobs"]


def _scale(invocation: Invocation, requests: Sequence[str]) -> None:
    for request in requests:
        name, _, number = request.partition("=")
        if name not in invocation.project.services or not number.isdecimal():
            raise click.BadParameter(
                f"{request!r} is not SERVICE=NUMBER with one of the project's services", param_hint="--scale"
            )
        deploy = invocation.project.services[name].get("deploy") or {}
        invocation.project = invocation.project.with_service(name, deploy=deploy | {"replicas": int(number)})


async def _start(
    invocation: Invocation, client: AsyncClient, conversion: Conversion, options: UpOptions, timeout_s: float
) -> None:
    """Start the services, and print their published ports and URLs, and the cluster's warnings about them."""
    earlier = {container.pod.uid for container in await invocation.containers(client)}
    await invocation.runner(client).up(conversion, invocation.project, invocation.named, timeout_s, options)
    warnings = await _warnings(invocation, client, earlier)
    await print_published_ports(invocation, client)
    print_warnings(warnings)
    remover = invocation.remover(client)
    if urls := await _publication.urls(remover):
        started = invocation.named if options.no_deps else invocation.project.with_dependencies(invocation.named)
        services = started or invocation.project.services
        await _publication.check(client, remover, services, say, certificate_s=timeout_s if options.wait else None)
        for service, url in urls:
            print_line(f"{service}: {url}")


async def _warnings(invocation: Invocation, client: AsyncClient, earlier: set[str]) -> list[str]:
    """Return the messages of the `_REPORTED_EVENTS` of the project's pods and Services.

    `earlier` holds the UIDs of the pods that existed before. This waits only for the events of new pods.
    """
    containers = [container for container in await invocation.containers(client) if not container.pod.deleting]
    subjects = {container.pod.uid: container.service for container in containers}
    awaited = subjects.keys() - earlier
    for service in await invocation.remover(client).objects("services"):
        subjects[service["metadata"]["uid"]] = service["spec"]["selector"].get(SERVICE, "")

    async def events(reason: str) -> Sequence[Document]:
        return (await client.list("events", invocation.namespace, fields=f"reason={reason}")).items

    for _ in range(EVENT_POLLS):  # events arrive later than a pod's status, and Started is the last of them
        if not awaited or awaited <= {event["involvedObject"].get("uid") for event in await events("Started")}:
            break
        await asyncio.sleep(POLL_S)
    messages = (
        f"service {subjects[uid]}: {event['message']}"
        for reported in await asyncio.gather(*map(events, _REPORTED_EVENTS))
        for event in reported
        if (uid := event["involvedObject"].get("uid")) in subjects
    )
    return list(dict.fromkeys(messages))


async def _attached(
    invocation: Invocation,
    client: AsyncClient,
    conversion: Conversion,
    options: UpOptions,
    flags: dict[str, Any],
    watcher: watch.Watcher | None,
) -> int:
    """Start the services, and print their logs until they have exited or a flag says to stop. Returns the exit code."""
    project = invocation.project
    named = invocation.named or tuple(project.services)
    selected = named if options.no_deps else project.with_dependencies(named)
    follower = LogFollower(
        invocation, client, [name for name in named if project.services[name].get("attach", True)], LogStyle()
    )
    await follower.skip_history()
    printing = asyncio.create_task(follower.follow())
    try:
        await _start(invocation, client, conversion, options, flags["wait_timeout"])
        await invocation.unlock()
        if watcher is not None:
            await watcher.run(client)
        on_failure = flags["abort_on_container_failure"]
        on_exit = flags["abort_on_container_exit"] or (flags["exit_code_from"] and not on_failure)
        while True:
            containers = [
                container
                for container in await invocation.containers(client)
                if container.service in named and not container.is_one_off
            ]
            ended = [
                container
                for container in containers
                if container.state in ("exited", "restarting")
                and not project.is_step(container.service)
                and not project.is_scheduled(container.service)
            ]
            cause = next((container for container in ended if on_exit or (on_failure and container.exit_code)), None)
            if cause is not None or all(container.state == "exited" for container in containers):
                break
            await asyncio.sleep(POLL_S)
    finally:
        await cancel_and_wait(printing)
        await follower.finish()
    codes = {container.service: container.exit_code or 0 for container in ended}
    for name, code in codes.items():
        say(f"service/{name} exited with code {code}")
    if cause is None:
        code = codes.get(flags["exit_code_from"], 0)
    else:
        say("Stopping the services.")
        async with invocation.holding("stop") as lock, lock.guard(client) as guarded:
            await stop_services(invocation, guarded, selected)
        code = codes.get(flags["exit_code_from"] or cause.service, 128 + 15)  # default to the exit code for SIGTERM
    if code == 0:
        follower.check_complete()
    return code


@click.command()
@click.argument("services", nargs=-1)
@wait_option
@wait_timeout_option
@allow_unsupported_option
@Invocation.passed
def start(invocation: Invocation, services: tuple[str, ...], wait: bool, wait_timeout: float) -> None:
    """Start stopped services.

    Changes to the Compose file are not applied: use `up` for that.

    \b
    Examples:
      steer compose start web
    """
    named = invocation.select(services)
    selected = invocation.project.with_dependencies(named)
    with invocation.locked("start", create_namespace=True):
        created = _created(invocation, selected)
        invocation.converted(invocation.project, created)  # refuses the file before any build
        build_services(invocation, selected, rebuild=False)
        conversion = imagevolumes.converted(
            invocation, invocation.project, created, restarted=selected, timeout_s=wait_timeout
        )
        options = UpOptions(wait=wait, no_recreate=True)
        invocation.run(lambda client: _start(invocation, client, conversion, options, wait_timeout))


@click.command()
@click.argument("services", nargs=-1)
@click.option("--no-deps", is_flag=True, help="Do not restart the services that depend on these with `restart: true`.")
@timeout_option
@allow_unsupported_option
@Invocation.passed
def restart(invocation: Invocation, services: tuple[str, ...], no_deps: bool, timeout: int | None) -> None:
    """Restart the containers of services.

    They keep their files and logs. Changes to the Compose file are not applied: use `up` for that.

    \b
    Examples:
      steer compose restart web
    """
    selected, project = set(invocation.select(services)), invocation.project
    if not no_deps:
        for name in project.with_dependencies(project.services):
            if any(
                dependency.get("restart") and other in selected
                for other, dependency in project.dependencies(name).items()
            ):
                selected.add(name)
    selected = {name for name in selected if not project.is_step(name) and not project.is_scheduled(name)}
    with invocation.locked("restart"):
        restarted = _restart(invocation, selected, timeout)
    for name in restarted:
        print_line(f"service/{name} restarted")


def _restart(invocation: Invocation, selected: set[str], timeout: int | None) -> list[str]:
    project = invocation.project
    existing = invocation.run(lambda client: invocation.remover(client).services())
    if problem := missing_owner(project, selected & existing.keys(), not_stopped(existing)):
        raise click.ClickException(problem)
    jobs = [name for name in selected if name in existing and existing[name].kind == "jobs"]  # created from the file
    invocation.converted(project, jobs)
    conversion = imagevolumes.converted(invocation, project, jobs, forced=jobs, restarted=selected)

    async def work(client: AsyncClient) -> list[str]:
        await invocation.runner(client).await_migrations(project, START_TIMEOUT_S)
        stopped = await stop_services(invocation, client, selected, timeout, restarting=True)
        if stopped:
            options = UpOptions(wait=False, no_deps=True, no_recreate=True, quiet=True)
            await invocation.runner(client).up(conversion, project, stopped, START_TIMEOUT_S, options)
        return stopped

    return invocation.run(work)
