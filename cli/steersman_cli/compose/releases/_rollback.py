"""Takes a project back to an earlier release, after a failed `up` or for `compose rollback`.

A rollback runs no migration or step, and changes no claim. It spares the services that say `failure_action: continue`. It also
spares those with a writable volume whose pulled image has changed, unless they say `rollback`: the old program of an
upgraded database would meet migrated data.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from steersman.types.meta import ObjectMeta
from steersman_cli import sleeping
from steersman_cli.compose.conversion import cronjobs, scheduling
from steersman_cli.compose.conversion._services import written_volumes
from steersman_cli.compose.releases import (
    _checks,
    _contents,
    _inspection,
    _jobs,
    _ownership,
    _pinning,
    _removal,
    _takeover,
)
from steersman_cli.compose.releases._advice import compose_command
from steersman_cli.compose.releases._applying import Application
from steersman_cli.compose.releases._contents import Contents, Plan
from steersman_cli.compose.releases._records import History, Record
from steersman_cli.compose.releases._releasing import Releaser, images_of, running_digest
from steersman_cli.compose.releases._scope import Scope, Target
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common import scaledtozero
from steersman_common.notfound import or_none
from steersman_common.pods.composereleases import Image, State


@dataclass(frozen=True, slots=True)
class Destination:
    """What a rollback goes back to. `contents` differ from the record's if services were changed by hand.

    Attributes:
        stopped: the services that must not run afterwards.
        spares: False takes back every service.
    """

    record: Record
    contents: Contents
    stopped: Collection[str]
    spares: bool = True


async def stopped_services(target: Target, existing: Mapping[str, Service]) -> set[str]:
    """Return the services that somebody has stopped. An autoscaler would take a return to zero for such a stop."""
    stopped = set()
    for name, service in existing.items():
        is_restarting = scaledtozero.is_restarting(ObjectMeta.from_dict(service.workload["metadata"]))
        if service.is_stopped and service.kind != "jobs" and not is_restarting:
            kind = service.workload["kind"]
            if not await sleeping.waking_autoscaler(target.client, kind, service.name, target.namespace):
                stopped.add(name)
    return stopped


def choose(history: History, number: int | None, project: str) -> Record:
    """Return the release with a number, or else the last good one before what runs. Raises StartError."""
    numbers = ", ".join(str(record.number) for record in history.succeeded)
    if not numbers:
        raise StartError(f"project {project} has no release to go back to: `steer compose up` records the releases")
    if number is None:
        record = _default(history)
        if record is None:
            raise StartError(f"project {project} has no release before the one that runs: see `steer compose releases`")
        return record
    record = next((record for record in history.records if record.number == number), None)
    if record is None or record.summary.state is not State.SUCCEEDED:
        problem = (
            f"project {project} has no release {number}" if record is None else f"release {number} never succeeded"
        )
        raise StartError(f"{problem}. Choose one of {numbers}")
    return record


def _default(history: History) -> Record | None:
    if not history.unfinished:
        return history.before_current()
    last = history.unfinished[-1].summary
    if last.state is not State.FAILED:  # the user repeats an interrupted rollback
        for record in history.succeeded:
            if record.number == last.restores:
                return record
    return history.current


async def roll_back(releaser: Releaser, destination: Destination, timeout_s: float, *, is_asked: bool) -> list[str]:
    """Apply an earlier release, and return what the user must know about it. Raises StartError and ApiError."""
    target, history, source = releaser.target, releaser.history, destination.record
    existing = await target.remover.services()
    withdrawn = history.unfinished
    running = _running_plans(history, existing)
    spared = _spared(destination, running, existing) if destination.spares else {}
    contents = destination.contents
    for name in spared:
        contents = contents.with_others(running[name], [name])
    untouched = {*spared, *(_takeover.unrecorded(existing) if not is_asked or source.origin == 0 else ())}
    leaving = _leaving(contents, existing, running)
    started = to_start(contents, existing, untouched, destination.stopped)
    images = images_of(contents, {}, source.summary.images)
    runnable = _with_pulled_digests(contents, started, images, existing)
    plans = {name: runnable.services[name] for name in started if name not in destination.stopped}
    routed = [name for name in contents.services if name in {*existing, *started} - spared.keys()]
    documents = [each for name in routed for each in (contents.services[name].workload, *contents.services[name].parts)]
    _checks.owners(target, documents, existing)
    await _check_sources(releaser, source, plans, existing, timeout_s)

    record = None
    current = history.current
    if is_asked or current is None or not contents.is_same(current.contents):
        summary = source.summary
        record = await releaser.begin(
            contents, images, restores=source.origin, commit=summary.commit, dirty=summary.dirty
        )
    if started or leaving or is_asked:
        target.say(f"Going back to {source}")
    scope = Scope(
        started=started,
        stopped=destination.stopped,
        awaited=started,
        routed=routed,
        leaving=leaving,
        is_rollback=True,
        ignores_failed_dependencies=True,
        quiet=not is_asked,
    )
    application = Application(target, runnable, scope, existing)
    # If the rollback fails too, the next `up` must still not start the withdrawn images.
    later = [each for each in (current, *withdrawn) if each is not None]
    await releaser.point_tags_back(contents, {name: images[name] for name in contents.services.keys() - spared}, later)
    try:
        await releaser.apply(record, application, timeout_s)
    except StartError as error:
        if not is_asked:
            raise
        raise StartError(
            f"{error}\nThe project runs release {source.number} only in part: see `steer compose ps`. "
            f"`{command(target)}` returns to {current}"
        ) from None
    for each in withdrawn:
        await history.update(each, state=State.ROLLED_BACK)
    await releaser.finish(application, timeout_s)
    await releaser.tidy(withdrawn)

    lines = []
    for name in started:
        state = "is stopped, with" if name in scope.stopped else "is back at"
        lines.append(
            f"{'Job' if runnable.services[name].is_scheduled else 'Service'} {name} {state} release {source.number}"
        )
    lines += [f"Service {name} was not rolled back, because {reason}" for name, reason in spared.items()]
    if spared:
        lines.append(f"To take back every service, run `{command(target, '--all', str(source.number))}`")
    else:
        absent = sorted(source.contents.services.keys() - contents.services.keys())  # `down` has removed them
        without = f", without {', '.join(absent)}" if absent else ""
        lines.append(f"Release {source.number} {'runs again' if started else 'still runs'}{without}")
    return lines


def command(target: Target, *arguments: str) -> str:
    """Return the command for a rollback, in a form that works in any directory."""
    return compose_command(target.project, target.namespace, " ".join(["rollback", *arguments]))


def _running_plans(history: History, existing: Mapping[str, Service]) -> dict[str, Contents]:
    """Return, for each service, the newest release whose workload it has.

    A service that was changed by hand gets the newest release with its name, and the template that it has.
    """
    running, changed = {}, {}
    for record in history.records:
        for name, plan in record.contents.services.items():
            if (service := existing.get(name)) is None:
                continue
            if plan.is_run_by(service):
                running[name] = record.contents
            elif not (plan.is_job or service.kind == "jobs" or _takeover.is_unrecorded(service)):
                services = {name: plan.with_template(_takeover.template_of(service))}
                changed[name] = msgspec.structs.replace(record.contents, services=services)
    return changed | running


def _spared(
    destination: Destination, running: Mapping[str, Contents], existing: Mapping[str, Service]
) -> dict[str, str]:
    """Return the services that keep their release, each with the reason."""
    spared = {}
    for name, contents in running.items():
        plan, earlier = contents.services[name], destination.contents.services.get(name)
        if plan.is_job or plan.rolls_back or (earlier is not None and earlier.is_run_by(existing[name])):
            continue
        if plan.failure_action == scheduling.CONTINUE:
            spared[name] = "it says `failure_action: continue`"
        elif earlier is not None and not plan.is_built and written_volumes(plan.template):
            recorded = destination.record.summary.images.get(name, earlier.image)
            digests = {plan.image.digest or running_digest(existing[name]), earlier.image.digest or recorded.digest}
            if plan.image.name != earlier.image.name or len(digests - {None}) > 1:
                spared[name] = f"its new image {plan.image.name} may have migrated the data in its volume"
    return spared


def _leaving(contents: Contents, existing: Mapping[str, Service], running: Mapping[str, Contents]) -> list[str]:
    """Return the services that a later release has added. A migration is left to finish."""
    added = running.keys() - contents.services.keys()
    migrating = _jobs.running(existing, [name for name in added if running[name].services[name].is_migration])
    return sorted(added - set(migrating))


def to_start(
    contents: Contents, existing: Mapping[str, Service], untouched: Collection[str], stopped: Collection[str]
) -> list[str]:
    """Return the long-running services that differ from a release, and those that restart with them."""
    plans = {
        name: plan
        for name, plan in contents.services.items()
        if name not in untouched and _is_long_running(plan, existing.get(name))
    }
    names = [name for name, plan in plans.items() if _differs(plan, existing.get(name), is_stopped=name in stopped)]
    for name in names:  # the list grows
        for other, plan in plans.items():
            if other not in names and plan.dependencies.get(name, {}).get("restart"):
                names.append(other)
    return names


def _is_long_running(plan: Plan, service: Service | None) -> bool:
    """Release 0 has a Job for a service with `restart: "no"`. It comes back if a Deployment has replaced it."""
    return not plan.is_job or (not plan.is_migration and service is not None and service.kind != "jobs")


def _differs(plan: Plan, service: Service | None, *, is_stopped: bool) -> bool:
    if service is None or not plan.is_run_by(service):
        return True
    if is_stopped or service.is_stopped:
        return is_stopped != bool(service.is_stopped)
    applied = cronjobs.flat(_ownership.applied(service.workload)).get("spec", {})
    return applied | {"template": None} != plan.workload["spec"] | {"template": None}


def _with_pulled_digests(
    contents: Contents, names: Sequence[str], images: Mapping[str, Image], existing: Mapping[str, Service]
) -> Contents:
    """Name the digests of the images whose tags may lead nodes to a newer image by now."""
    services = dict(contents.services)
    for name in names:
        plan, digest = services[name], images[name].digest
        if digest is None or plan.image.digest is not None:
            continue
        containers = existing[name].containers if name in existing else ()
        if not any(each.state == "running" and each.status.image_id.endswith(digest) for each in containers):
            image_ids = [
                each.status.image_id for each in containers if each.pod.spec.containers[0].image == plan.image.name
            ]
            has_moved = any(image_id and not image_id.endswith(digest) for image_id in image_ids)
            if has_moved or plan.template["spec"]["containers"][0].get("imagePullPolicy") == "Always":
                services[name] = _contents.pinned(plan, digest)
    return Contents(services=services, policies=contents.policies, dns_groups=contents.dns_groups)


async def _check_sources(
    releaser: Releaser, source: Record, plans: Mapping[str, Plan], existing: Mapping[str, Service], timeout_s: float
) -> None:
    """Raises StartError if a service could not start, because its image, a file or a claim is gone."""
    target = releaser.target
    lost = await releaser.missing_images({name: plan.image for name, plan in plans.items()})
    problems = []
    for name, plan in plans.items():
        if name in lost or not await _is_pullable(target, plan, existing.get(name), timeout_s):
            problems.append(f"the image {plan.template['spec']['containers'][0]['image']} of service {name}")
        claims = {("PersistentVolumeClaim", claim) for claim in _removal.claims_of([plan.workload])}
        needed = _pinning.mounted_files(plan.template["spec"]) | claims
        for kind, source_name in sorted(needed - target.objects.live.keys()):
            if await or_none(target.client.get(f"v1/{kind}", source_name, target.namespace)) is None:
                problems.append(f"the {kind} {source_name} of service {name}")
    if problems:
        raise StartError(
            f"release {source.number} needs what the cluster no longer has, so nothing was taken back: "
            f"{'; '.join(problems)}. Choose another release, or run `steer compose up --build` with its files"
        )


async def _is_pullable(target: Target, plan: Plan, service: Service | None, timeout_s: float) -> bool:
    """Let a node get an image that the cluster's registry never had, unless a container has it now."""
    spec = plan.template["spec"]
    pods = [container.pod for container in service.containers if container.status.image_id] if service else []
    if plan.is_in_registry or any(pod.spec.containers[0].image == spec["containers"][0]["image"] for pod in pods):
        return True
    node = pods[0].spec.node_name if pods else ""
    try:
        await _inspection.on_node(target.client, target.namespace, target.project, spec, node=node, timeout_s=timeout_s)
    except _inspection.InspectionError as error:
        return not isinstance(error, _inspection.PullError)  # anything else says nothing about the image
    return True
