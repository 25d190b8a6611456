"""Takes a project back to an earlier release, after a failed `up` or for `compose rollback`.

A rollback runs no Job, and changes no claim. It spares the services that say `failure_action: continue`. It also
spares those with a writable volume whose pulled image has changed, unless they say `rollback`: the old program of an
upgraded database would meet migrated data.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from steersman.errors import ApiError
from steersman_cli import sleeping
from steersman_cli.compose.conversion import scheduling
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion.convert import written_volumes
from steersman_cli.compose.releases import _contents, _migrations, _ownership, _pinning, _removal, _takeover, _trials
from steersman_cli.compose.releases._applying import Application, Scope, Target
from steersman_cli.compose.releases._contents import Contents, Plan
from steersman_cli.compose.releases._records import History, Record
from steersman_cli.compose.releases._releasing import Releaser, images_of, problem_of, running_digest
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.notfound import or_none
from steersman_common.pods.composereleases import Image, State
from steersman_common.text.shell import shell_command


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
        if service.is_stopped and service.kind != "jobs":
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
        record = history.current if history.unfinished else history.before_current()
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
    started = _to_start(contents, existing, untouched, destination.stopped)
    images = images_of(contents, {}, source.summary.images)
    await _check_sources(releaser, source, {name: contents.services[name] for name in started}, images)

    record = None
    current = history.current
    if is_asked or current is None or not contents.is_same(current.contents):
        summary = source.summary
        record = await releaser.begin(
            contents, images, restores=source.origin, commit=summary.commit, dirty=summary.dirty
        )
    if started or leaving or is_asked:
        target.say(f"Going back to {source}")
    routed = [name for name in contents.services if name in {*existing, *started} - spared.keys()]
    scope = Scope(
        started=started,
        stopped=destination.stopped,
        awaited=started,
        routed=routed,
        leaving=leaving,
        ignores_failed_dependencies=True,
        quiet=not is_asked,
    )
    application = Application(target, _with_pulled_digests(contents, started, images, existing), scope, existing)
    # If the rollback fails too, the next `up` must still not start the withdrawn images.
    await releaser.point_tags({name: images[name] for name in routed})
    await releaser.apply(record, application, timeout_s)
    for each in withdrawn:
        await history.update(each, state=State.ROLLED_BACK)
    await application.finish(timeout_s)
    await releaser.forget_revisions(await target.remover.services(), withdrawn)
    await releaser.prune()

    lines = []
    for name in started:
        state = "is stopped, with its previous release" if name in scope.stopped else "runs its previous release again"
        lines.append(f"Service {name} {state}")
    lines += [f"Service {name} was not rolled back, because {reason}" for name, reason in spared.items()]
    if spared:
        lines.append(f"To take back every service, run `{command(target, '--all', str(source.number))}`")
    return lines


async def after_failure(
    releaser: Releaser,
    failed: Record,
    application: Application,
    destination: Destination | None,
    error: StartError | ApiError,
    timeout_s: float,
) -> list[str]:
    """Take back a failed release if a service asks for that, or if it has replaced nothing. Returns the lines of the error."""
    target, plans = releaser.target, failed.contents.services
    existing = await target.remover.services()
    blamed = failed.summary.failed_service
    is_automatic = any(plan.rolls_back for plan in plans.values())
    if is_automatic:
        for name in existing.keys() & ([blamed] if blamed else application.trials):
            await _trials.print_log(target.client, existing[name], target.say)
    problem = error.message if isinstance(error, ApiError) else str(error)
    if destination is None:
        return [problem, "The project was not rolled back: it has no earlier release"] if is_automatic else [problem]
    before, number = destination.contents, destination.record.number
    untouched = _takeover.unrecorded(existing)
    changed = _to_start(before, existing, untouched, destination.stopped)
    jobs = [name for name in plans if plans[name].is_job and name in application.renewed]
    not_undone = [f"What service {name} has done is not undone" for name in jobs if changed]
    if is_automatic:
        try:
            outcome = await roll_back(releaser, destination, timeout_s, is_asked=False)
        except (StartError, ApiError) as second:
            advice = f"See `steer compose ps`, and try again with `{command(target)}`"
            return [
                problem,
                f"The rollback to release {number} has failed too: {problem_of(second)}",
                advice,
                *not_undone,
            ]
        if blamed in changed and not plans[blamed].is_run_by((await target.remover.services())[blamed]):
            label = f"{plans[blamed].workload['kind'].lower()}/{object_name(blamed)}"
            logs = shell_command("steer logs {} --deleted", label, namespace=target.namespace)
            problem, outcome = problem_of(error), [*outcome, f"The failed release's log stays readable: `{logs}`"]
        return [problem, *(outcome or [f"Release {number} still runs"]), *not_undone]
    added = [name for name in plans if name in existing.keys() - before.services.keys()]
    if changed:
        others = [name for name in before.services if name not in changed and not before.services[name].is_job]
        rest = f", and left {', '.join(others)} as in release {number}" if others else ""
        state = f"Release {failed.number} has changed {', '.join(changed)}{rest}"
        return [problem, f"{state}. To go back to release {number}, run `{command(target)}`", *not_undone]
    routed = before.services.keys() & existing.keys()
    restoring = Application(target, before.with_others(failed.contents, added), Scope(routed=routed), existing)
    await releaser.point_tags(images_of(before, {}))
    await restoring.switch()
    await restoring.finish(timeout_s)
    if new := [name for name in added if not plans[name].is_job]:
        return [problem, f"Release {number} still runs. `{command(target)}` removes the new {', '.join(new)}"]
    return [problem, f"Release {number} still runs"]


def command(target: Target, *arguments: str) -> str:
    """Return the command for a rollback, in a form that works in any directory."""
    namespace = None if target.namespace == object_name(target.project) else target.namespace
    template = " ".join(["steer compose -p {} rollback", *arguments])
    return shell_command(template, target.project, namespace=namespace)


def _running_plans(history: History, existing: Mapping[str, Service]) -> dict[str, Contents]:
    """Return, for each service, the newest release whose workload it has."""
    running = {}
    for record in history.records:
        for name, plan in record.contents.services.items():
            if name in existing and plan.is_run_by(existing[name]):
                running[name] = record.contents
    return running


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
    migrating = _migrations.running(existing, [name for name in added if running[name].services[name].is_migration])
    return sorted(added - set(migrating))


def _to_start(
    contents: Contents, existing: Mapping[str, Service], untouched: Collection[str], stopped: Collection[str]
) -> list[str]:
    """Return the long-running services that differ from a release, and those that restart with them."""
    plans = {name: plan for name, plan in contents.services.items() if not plan.is_job and name not in untouched}
    names = [name for name, plan in plans.items() if _differs(plan, existing.get(name), is_stopped=name in stopped)]
    for name in names:  # the list grows
        for other, plan in plans.items():
            if other not in names and plan.dependencies.get(name, {}).get("restart"):
                names.append(other)
    return names


def _differs(plan: Plan, service: Service | None, *, is_stopped: bool) -> bool:
    if service is None or not plan.is_run_by(service):
        return True
    if is_stopped or service.is_stopped:
        return is_stopped != bool(service.is_stopped)
    applied = _ownership.applied(service.workload).get("spec", {})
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
            has_moved = any(each.pod.spec.containers[0].image == plan.image.name for each in containers)
            if has_moved or plan.template["spec"]["containers"][0].get("imagePullPolicy") == "Always":
                services[name] = _contents.pinned(plan, digest)
    return Contents(services=services, policies=contents.policies, dns_groups=contents.dns_groups)


async def _check_sources(
    releaser: Releaser, source: Record, plans: Mapping[str, Plan], images: Mapping[str, Image]
) -> None:
    """Raises StartError if a service could not start, because its image, a file or a claim is gone."""
    target = releaser.target
    lost = await releaser.missing_images({name: images[name] for name in plans})
    problems = [f"the image {images[name].name}@{images[name].digest} of service {name}" for name in lost]
    for name, plan in plans.items():
        claims = {("PersistentVolumeClaim", claim) for claim in _removal.claims_of([plan.workload])}
        for kind, source_name in sorted(
            (_pinning.mounted_files(plan.template["spec"]) | claims) - target.objects.live.keys()
        ):
            if await or_none(target.client.get(f"v1/{kind}", source_name, target.namespace)) is None:
                problems.append(f"the {kind} {source_name} of service {name}")
    if problems:
        raise StartError(
            f"release {source.number} needs what the cluster no longer has, so nothing was taken back: "
            f"{'; '.join(problems)}. Choose another release, or run `steer compose up --build` with its files"
        )
