"""Writes the CronJobs of a release. That comes last, so no job runs the code of a release that has failed.

A run that is in progress finishes with the release that it began with.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.compose.conversion import cronjobs
from steersman_cli.compose.loading._derived import allows_run
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _states
from steersman_cli.compose.releases._contents import Plan
from steersman_cli.compose.releases._scope import Target
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command


async def check(target: Target, workloads: Iterable[Document], existing: Mapping[str, Service]) -> None:
    """Let the cluster judge the schedules before anything is changed. Raises StartError and ApiError."""
    for workload in workloads:
        if workload["kind"] != cronjobs.KIND:
            continue
        name = _states.service_of(workload)
        try:
            with ignoring("NotFound"):  # the namespace, which `up` has usually created for its lock
                await target.client.create(cronjobs.nested(workload), namespace=target.namespace, dry_run=True)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise StartError(
                    f"job {name} cannot be scheduled, so no service was changed: {error.message}"
                ) from None
            if name not in existing or existing[name].kind != "cronjobs":
                other = workload["metadata"]["name"]
                delete = shell_command("steer delete cronjob {}", other, namespace=target.namespace)
                raise StartError(
                    f"the CronJob {other} does not belong to this project, so no service was changed. "
                    f"Rename the job {name}, or run `{delete}`"
                ) from None


def check_run(project: Project, names: Iterable[str]) -> None:
    """Raises StartError if `compose run` may not start one of these jobs."""
    for name in names:
        if not allows_run(project.services[name]):
            raise StartError(f"job {name} says `triggers.manual: false`, so only its schedule may start it")


async def write(
    target: Target, plan: Plan, old: Service | None, annotations: Mapping[str, str], *, stopped: bool
) -> str:
    """Give a job its release's CronJob, and describe the outcome."""
    if old is not None and old.kind != "cronjobs":  # the name has belonged to a service
        await target.remover.delete(old.kind, old.name, wait=True)
        old = None
    manifest = cronjobs.nested(plan.workload | {"spec": plan.workload["spec"] | {"suspend": stopped}})
    # Without the live object, `write` replaces the CronJob in any case. It could not compare the pod templates.
    stored = cronjobs.flat(await target.objects.write(manifest, None, annotations))
    if stopped:
        return "stays stopped"
    if old is not None and stored["spec"] == old.workload["spec"]:
        return "is up to date"
    return f"is scheduled for {stored['spec']['schedule']} ({stored['spec'].get('timeZone') or 'UTC'})"
