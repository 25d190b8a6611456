"""`steer migrate`: plan, confirm and run a migration of namespaces from another Kubernetes cluster."""

from __future__ import annotations

import asyncio
import shlex
from collections import Counter
from importlib import import_module
from pathlib import Path
from typing import Final

import click

from steersman import ApiError, AsyncClient
from steersman import config as configuration
from steersman.document import Document
from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.options import dry_run_flag
from steersman_cli.framework.output import print_line
from steersman_cli.framework.progress import on_interrupt, transfer_progress
from steersman_cli.framework.servers import require_servers
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_cli.migration import network, planner, reader, rehearsal, stopping, storage
from steersman_cli.migration.inventory import name, namespace, title, volumes_of
from steersman_cli.migration.migrator import Migrator
from steersman_cli.migration.plan import Level, Options, Plan
from steersman_cli.migration.source import MigrationError, Source
from steersman_common.backups.savedobjects import display_name
from steersman_common.text.shell import shell_command
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import helm
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.transfer import Progress, format_size

HEADINGS: Final = {
    Level.TRANSLATED: "Translated",
    Level.LEFT_OUT: "Left out",
    Level.WARNING: "Warnings",
    Level.PROBLEM: "Cannot work here",
    Level.BLOCKER: "Must be fixed first",
}


@click.command()
@click.argument("namespaces", nargs=-1, metavar="[NAMESPACE]...")
@click.option(
    "--from",
    "kubeconfig",
    required=True,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Kubeconfig of the source cluster.",
)
@click.option(
    "--from-context", default="", metavar="NAME", help="Context in that kubeconfig.  [default: its current one]"
)
@click.option(
    "-A", "--all-namespaces", is_flag=True, help="All namespaces, except those of the source's own components."
)
@click.option(
    "--exclude",
    multiple=True,
    metavar="PATTERN",
    help="Leave out objects, named as in the plan, such as 'shop/ingressroute/*'. Can be repeated.",
)
@dry_run_flag("Only print the plan.")
@yes_option("Do not ask before stopping the source's workloads.")
@click.option("--partial", is_flag=True, help="Migrate although some objects cannot work here.")
@click.option("--to", "node", default="", metavar="NODE", help="Node for the data.  [default: the scheduler's choice]")
@click.option("--copy-network-volumes", is_flag=True, help="Copy NFS and SMB volumes instead of using the same server.")
@click.option(
    "--image", default=reader.DEFAULT_IMAGE, show_default=True, help="Image of the pods that read the source's volumes."
)
@duration_option(
    "--timeout", "timeout_s", default="5m", text="How long to wait for the workloads to be ready here. 0 does not wait."
)
@click.option("--restart-source", is_flag=True, help="Only start the workloads that a migration stopped in the source.")
@click.pass_obj
def migrate(
    session: Session,
    /,
    namespaces: tuple[str, ...],
    kubeconfig: Path,
    from_context: str,
    all_namespaces: bool,
    exclude: tuple[str, ...],
    dry_run: bool,
    yes: bool,
    partial: bool,
    node: str,
    copy_network_volumes: bool,
    image: str,
    timeout_s: float,
    restart_source: bool,
) -> None:
    """Move namespaces here from k3s or another Kubernetes cluster, with their data.

    Prints a plan, and asks. It then stops the source's workloads, copies the data of their claims, and creates the
    objects and Helm releases here. It deletes nothing in the source, and overwrites nothing here. If it is interrupted,
    run it again. It needs kubectl. See docs/operating/migrate.md.

    Exit code 1: something cannot work here, was not migrated, or did not become ready.

    \b
    Examples:
      steer migrate --from k3s.yaml --all-namespaces --dry-run
      steer migrate --from k3s.yaml shop blog
      # Go back to the old cluster.
      steer migrate --from k3s.yaml shop blog --restart-source
    """
    namespaces += (session.namespace,) if session.explicit_namespace else ()
    if bool(namespaces) == all_namespaces:
        raise click.UsageError("either name the namespaces to migrate, or use --all-namespaces")
    if restart_source and (dry_run or exclude):
        raise click.UsageError("--dry-run and --exclude do not apply to --restart-source")
    command = [
        "steer",
        "migrate",
        "--from",
        str(kubeconfig),
        *(["--from-context", from_context] if from_context else []),
    ]
    try:
        source = Source(kubeconfig, from_context)
        asyncio.run(source.check_kubeconfig())
        if restart_source:
            asyncio.run(_restart(source, namespaces, yes=yes))
            return
        options = Options(namespaces, exclude, node, copy_network_volumes)
        with transfer_progress() as progress:
            plan = session.run(lambda client: _plan(client, source, options, progress))
        _print_plan(plan, configuration.load(session.config, session.cluster).name)
        if plan.at(Level.BLOCKER):
            raise MigrationError(f'nothing was changed: see "{HEADINGS[Level.BLOCKER]}"')
        if plan.at(Level.PROBLEM) and not partial:
            raise MigrationError(
                "nothing was changed, because some objects cannot work here. Fix them, leave them out with "
                "--exclude, or continue with --partial"
            )
        if dry_run:
            print_line("\nDry run: nothing was changed.")
            return
        if plan.namespaces:
            confirm("\nStop the source's workloads, and migrate?", yes=yes)
        _run(
            session,
            source,
            plan,
            image,
            timeout_s,
            shlex.join([*command, *(plan.namespaces or plan.completed), "--restart-source"]),
        )
    except (BackupError, MigrationError, VolumeError) as error:
        raise click.ClickException(str(error)) from None


async def _restart(source: Source, namespaces: tuple[str, ...], *, yes: bool) -> None:
    if unknown := set(namespaces) - set(map(name, await source.get("namespaces"))):
        raise MigrationError(f'the source has no namespace "{min(unknown)}"')
    shared = [
        title(document)
        for document in await source.get(f"persistentvolumes,{stopping.RESOURCES}")
        if storage.uses_file_server(document)
        if not namespaces
        or (namespace(document) or document["spec"].get("claimRef", {}).get("namespace")) in namespaces
    ]
    if shared:
        print_line(
            f"Both clusters may write to the same files through {', '.join(shared)}, and corrupt them.", err=True
        )
        confirm("Have you stopped the migrated workloads?", yes=yes)
    with transfer_progress() as progress:
        count = await stopping.restart(source, namespaces, progress)
        await reader.delete_readers(source, namespaces)
    print_line(
        f"Workloads started in the source: {count}. Their migrated copies are not stopped, and no data is copied back."
    )


async def _plan(client: AsyncClient, source: Source, options: Options, progress: Progress) -> Plan:
    progress.begin("reading the source cluster")
    current = await source.read(progress.warn)
    for pattern in options.exclude:
        if not any(map(Options(exclude=(pattern,)).excludes, current.objects)):
            raise MigrationError(
                f"--exclude {pattern} matches nothing. Name objects as the plan does, such as shop/deployment/web"
            )
    plan = await planner.make_plan(client, current, options)
    if plan.of_kind("Ingress"):
        _check_ingresses(plan)
    if plan.namespaces:
        progress.begin("trying the migration in a simulation of this cluster")
        await rehearsal.rehearse(client, plan)
    for entry in plan.copies:
        progress.begin(f"measuring {title(entry.claim)}")
        entry.size = await reader.estimate_size(source, plan.source, entry.claim)
        if entry.size and not entry.is_done and (enlarged := entry.enlarged_for(entry.size)):
            message = f"gets about {enlarged} instead of {entry.capacity}, so that its data fits"
            plan.note(Level.TRANSLATED, entry.claim, message)
    return plan


def _check_ingresses(plan: Plan) -> None:
    try:
        require_servers("steer ingress check")
        network.check_ingresses(plan, import_module("steersman_control.ingress.differences"))
    except click.ClickException as error:
        plan.note(Level.WARNING, "all Ingresses", f"were not fully checked: {error.message}")


def _print_section(heading: str, lines: list[str]) -> None:
    if lines:
        print_line(f"\n{heading}:")
    for line in lines:
        print_line(f"  {line}")


def _print_plan(plan: Plan, cluster: str) -> None:
    print_line(f"Namespaces to migrate into the cluster {cluster}: {', '.join(plan.namespaces) or 'none'}")
    _print_section("Already migrated, and not changed again", plan.completed)
    mentioned = {finding.subject for finding in plan.findings}
    unchanged: dict[str, Counter[str]] = {}
    for document in plan.objects.values():
        if title(document) not in mentioned:
            unchanged.setdefault(namespace(document) or "cluster-wide", Counter())[document["kind"]] += 1
    _print_section(
        "Moves unchanged",
        [
            f"{scope}: {', '.join(f'{count} {kind}' for kind, count in sorted(kinds.items()))}"
            for scope, kinds in unchanged.items()
        ],
    )
    _print_section(
        "Helm releases",
        sorted({f"{namespace(d)}/{release}" for d in plan.objects.values() if (release := helm.release_name(d))}),
    )
    _print_copies(plan)
    _print_section("To stop in the source", [_describe_stop(w) for w in plan.workloads if not stopping.is_stopped(w)])
    for level in HEADINGS:
        _print_findings(plan, level)


def _print_copies(plan: Plan) -> None:
    lines = []
    for entry in plan.copies:
        unmeasured = f"not measured (its volume of {entry.capacity} is enlarged if the data needs more)"
        size = unmeasured if entry.size is None else format_size(entry.size)
        lines.append(f"{title(entry.claim)}: {'already copied' if entry.is_done else size}, to {entry.node}")
    sizes = [entry.size for entry in plan.copies if not entry.is_done]
    total = format_size(sum(filter(None, sizes)))
    summary = f"about {total}" if None not in sizes else f"at least {total}" if any(sizes) else "size unknown"
    _print_section(f"Data to copy, {summary}", lines)


def _print_findings(plan: Plan, level: Level) -> None:
    _print_section(HEADINGS[level], [f"{finding.subject}: {finding.message}" for finding in plan.at(level)])


def _describe_stop(workload: Document) -> str:
    details = [f"replicas: {workload['spec']['replicas']}"] if "replicas" in workload["spec"] else []
    if temporary := [volume["name"] for volume in volumes_of(workload) if "emptyDir" in volume]:
        details.append(f"loses the files in its emptyDir {', '.join(temporary)}")
    return title(workload) + (f" ({'; '.join(details)})" if details else "")


def _run(session: Session, source: Source, plan: Plan, image: str, timeout_s: float, restart_command: str) -> None:
    rollback_hint = f"To start the source's workloads again: {restart_command}"
    advice = f"Run the command again to continue. {rollback_hint}"

    async def work(client: AsyncClient) -> list[Document]:
        migrator = Migrator(client, source, plan, image, progress)
        await migrator.verify_completed()
        if plan.namespaces:
            await migrator.preflight()
            progress.begin(rollback_hint)
            try:
                await migrator.run()
            except (ApiError, MigrationError) as error:
                raise MigrationError(f"{error}\nThe migration is incomplete. {advice}") from None
        return await migrator.wait_until_ready(timeout_s) if timeout_s else []

    with on_interrupt(advice), transfer_progress() as progress:
        unready = session.run(work)
    _print_findings(plan, Level.PROBLEM)
    _print_section(
        "Not ready", [shell_command("steer why {}", display_name(w), namespace=namespace(w)) for w in unready]
    )
    if plan.namespaces:
        print_line(f"\nMigrated: {', '.join(plan.namespaces)}. The source keeps its objects and data.\n{rollback_hint}")
    if unready or plan.at(Level.PROBLEM):
        raise MigrationError("the objects listed above do not work yet")
