"""Acts on a failed release, and says what runs afterwards.

The project is rolled back only if a service asks for that. Many images migrate their data as they start, and a
developer wants to inspect the broken container. A release that has replaced nothing is always taken back.
"""

from __future__ import annotations

from collections.abc import Sequence

from steersman.errors import ApiError
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.releases import _rollback, _steps, _takeover, _trials
from steersman_cli.compose.releases._applying import Application
from steersman_cli.compose.releases._records import Record
from steersman_cli.compose.releases._releasing import Releaser, images_of, problem_of
from steersman_cli.compose.releases._rollback import Destination, command
from steersman_cli.compose.releases._scope import Scope
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.text.shell import shell_command


async def handle(
    releaser: Releaser,
    failed: Record,
    application: Application,
    destination: Destination | None,
    error: StartError | ApiError,
    timeout_s: float,
) -> list[str]:
    """Return the lines of the command's error."""
    target, plans = releaser.target, failed.contents.services
    problem = error.message if isinstance(error, ApiError) else str(error)
    blamed = failed.summary.failed_service
    is_automatic = any(plan.rolls_back for plan in plans.values())
    not_undone = []
    try:
        existing = await target.remover.services()
        if is_automatic or blamed in _steps.of_services(plans, existing):
            for name in existing.keys() & ([blamed] if blamed else application.trials):
                await _trials.print_log(target.client, existing[name], target.say)
        if destination is None:
            return (
                [problem, "The project was not rolled back: it has no earlier release"] if is_automatic else [problem]
            )
        changed = _rollback.to_start(
            destination.contents, existing, _takeover.unrecorded(existing), destination.stopped
        )
        if changed:
            jobs = [name for name in plans if plans[name].is_job and name in application.renewed]
            not_undone = [f"What service {name} has done is not undone" for name in jobs]
        if not is_automatic and changed:
            return [problem, _mixture(releaser, failed, destination, changed), *not_undone]
        if not is_automatic:
            return [problem, await _withdraw(releaser, failed, destination, existing, timeout_s)]
        outcome = await _rollback.roll_back(releaser, destination, timeout_s, is_asked=False)
        remaining = await target.remover.services()
    except (StartError, ApiError) as second:
        advice = f"See `steer compose ps`, and try again with `{command(target)}`"
        return [problem, f"The rollback has failed too: {problem_of(second)}", advice, *not_undone]
    if blamed in plans and not (blamed in remaining and plans[blamed].is_run_by(remaining[blamed])):
        problem = problem_of(error)
        if blamed in remaining:
            label = f"{plans[blamed].workload['kind'].lower()}/{object_name(blamed)}"
            logs = shell_command("steer logs {} --deleted", label, namespace=target.namespace)
            outcome.append(f"The failed release's log stays readable: `{logs}`")
    return [problem, *outcome, *not_undone]


def _mixture(releaser: Releaser, failed: Record, destination: Destination, changed: Sequence[str]) -> str:
    number, plans = destination.record.number, destination.contents.services
    others = [name for name, plan in plans.items() if name not in changed and not plan.is_job]
    rest = f", and left {', '.join(others)} as in release {number}" if others else ""
    return (
        f"Release {failed.number} has changed {', '.join(changed)}{rest}. "
        f"To go back to release {number}, run `{command(releaser.target)}`"
    )


async def _withdraw(
    releaser: Releaser, failed: Record, destination: Destination, existing: dict[str, Service], timeout_s: float
) -> str:
    """Take back the networks, names and tags of a release that has replaced nothing. Its new services stay."""
    before, plans = destination.contents, failed.contents.services
    added = [name for name in plans if name in existing and name not in before.services]
    scope = Scope(routed=before.services.keys() & existing.keys())
    restoring = Application(releaser.target, before.with_others(failed.contents, added), scope, existing)
    await releaser.point_tags_back(before, images_of(before, {}), [failed])
    await restoring.switch()
    await restoring.finish(timeout_s)
    outcome = f"Release {destination.record.number} still runs"
    if new := [name for name in added if not plans[name].is_job]:
        return f"{outcome}. `{command(releaser.target)}` removes the new {', '.join(new)}"
    await releaser.history.update(failed, withdrawn=True)
    return outcome
