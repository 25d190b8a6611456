"""The `package` commands that change releases, or preview a change."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import click

from steersman import goyaml
from steersman_cli.commands.apps.package import options
from steersman_cli.commands.apps.package.claims import restore_claims
from steersman_cli.commands.apps.package.connection import connect
from steersman_cli.commands.apps.package.options import flag, helm_flags
from steersman_cli.commands.apps.package.passthrough import HelmCommand
from steersman_cli.commands.insight.diff import Pair, differ, identity, unified
from steersman_cli.framework.options import dry_run_flag, list_option
from steersman_cli.framework.output import json_option, print_data, print_line
from steersman_cli.framework.session import Session
from steersman_cli.packages.fieldmanager import rename_earlier_manager
from steersman_cli.packages.helm import Flags, Helm, Release


def print_release(release: Mapping[str, Any], what: str, output: str, *, hide_notes: bool = False) -> None:
    if output == "json":
        print_data(output, release)
        return
    chart = f"{release['chart_name']} {release['chart_version']}"
    print_line(f"package/{release['name']} {what}: {chart}, revision {release['revision']}")
    if release.get("notes") and not hide_notes:
        print_line(f"\n{release['notes'].strip()}")


def _deploy(session: Session, action: str, name: str, chart: str, flags: Flags, output: str) -> None:
    """Install or upgrade a release, and print the result."""
    helm, flags = connect(session), helm_flags(flags)
    simulated = flags["dry_run"] != "none"
    revisions = helm.history(name) if action == "upgrade" else []
    exists = bool(revisions) and revisions[-1]["status"] != "uninstalled"
    if exists and not simulated:
        _rename_earlier_manager(session, helm, name, revisions)
    release = helm.deploy(action, name, chart, flags)
    if simulated and output == "text":
        click.echo(release.get("manifest", ""))
        return
    print_release(release, "upgraded" if exists else "installed", output, hide_notes=flags["hide_notes"])


def _rename_earlier_manager(session: Session, helm: Helm, name: str, revisions: list[Release]) -> None:
    """Apply `rename_earlier_manager` to the objects of the release's deployed and latest revisions."""
    objects: dict[Any, Any] = {}
    for revision in revisions:
        if revision["status"] == "deployed" or revision is revisions[-1]:
            with suppress(ValueError, KeyError):  # Helm accepts some YAML that Kubernetes' tools refuse
                objects |= _objects(helm.status(name, revision["revision"]))
    session.run(lambda client: rename_earlier_manager(client, objects.values()))


def _restore_claims(
    session: Session, helm: Helm, name: str, revision: int | None, known: list[int], ignore_missing: bool
) -> None:
    if (revision := revision or max(known, default=0) - 1) not in known:
        return  # Helm reports the error
    target, objects = helm.status(name, revision), {}
    with suppress(ValueError, KeyError):
        objects = _objects(target)
    session.run(lambda client: restore_claims(client, target, objects.values(), ignore_missing=ignore_missing))


def _objects(release: Release) -> dict[Any, Any]:
    documents = [document for document in goyaml.documents(release.get("manifest", "")) if document]
    items = [
        item
        for document in documents
        for item in (
            document.get("items") or () if document["kind"].endswith("List") and "items" in document else [document]
        )
    ]
    return {identity(item): item for item in items}


@click.command(cls=HelmCommand)
@click.argument("name")
@click.argument("chart")
@options.installing_options
@flag("--replace", text="Reuse the name of a release that failed, or that was uninstalled with --keep-history.")
@json_option
@click.pass_obj
def install(session: Session, /, name: str, chart: str, output: str, **flags: Any) -> None:
    """Install a chart as the release NAME.

    CHART is a directory, an archive, REPOSITORY/CHART, the URL of an archive or an oci:// URL.

    \b
    Examples:
      steer package install hello ./chart --wait
      steer package install db acme/postgres -f values.yaml -n data --create-namespace
    """
    _deploy(session, "install", name, chart, flags, output)


@click.command(cls=HelmCommand)
@click.argument("name")
@click.argument("chart")
@flag("-i", "--install", text="Install the release if it does not exist.")
@options.installing_options
@options.reuse_options
@options.revision_options
@json_option
@click.pass_obj
def upgrade(session: Session, /, name: str, chart: str, output: str, **flags: Any) -> None:
    """Upgrade a release to a new chart version or new values.

    \b
    Examples:
      steer package upgrade hello ./chart --set greeting=Hi --atomic
    """
    _deploy(session, "upgrade", name, chart, flags, output)


@click.command()
@click.argument("name")
@click.argument("chart")
@options.chart_options
@options.reuse_options
@flag("--take-ownership", text="Adopt existing resources, even those of another release.")
@click.pass_obj
def diff(session: Session, /, name: str, chart: str, **flags: Any) -> int:
    """Show what an upgrade would change.

    The exit code is 1 if there are differences.

    \b
    Examples:
      steer package diff hello ./chart --set greeting=Hi
    """
    helm = connect(session)
    before = _objects(helm.status(name))
    after = _objects(helm.deploy("upgrade", name, chart, flags | {"dry_run": "server"}))
    pairs: list[Pair] = [(before.get(key), after.get(key)) for key in sorted(before.keys() | after.keys())]
    changed = [pair for pair in pairs if differ(*pair)]
    for pair in changed:
        for line in unified(*pair):
            print_line(line)
    return 1 if changed else 0


@click.command(cls=HelmCommand)
@click.argument("name")
@click.argument("revision", type=int, required=False)
@options.applying_options
@options.revision_options
@click.option("--ignore-missing-data", is_flag=True, help="Roll back even if a claim cannot get the revision's data.")
@json_option
@click.pass_obj
def rollback(
    session: Session, /, name: str, revision: int | None, ignore_missing_data: bool, output: str, **flags: Any
) -> None:
    """Roll back a release to REVISION, or to the previous revision.

    Claims that were deleted since that revision get their data back from the trash. If a claim cannot get its data,
    nothing is changed.

    \b
    Examples:
      steer package rollback hello
      steer package rollback hello 2 --wait
    """
    helm, flags = connect(session), helm_flags(flags)
    simulated = flags["dry_run"] != "none"
    if not simulated:
        revisions = helm.history(name)
        _rename_earlier_manager(session, helm, name, revisions)
        _restore_claims(session, helm, name, revision, [entry["revision"] for entry in revisions], ignore_missing_data)
    helm.rollback(name, revision, flags)
    print_release(helm.status(name), "unchanged (dry run)" if simulated else "rolled back", output)


@click.command(cls=HelmCommand)
@click.argument("names", nargs=-1, required=True)
@flag("--keep-history", text="Keep the release history, so that `rollback` can restore the release.")
@flag("--ignore-not-found", text="Do not fail if a release does not exist.")
@options.waiting_options
@click.option(
    "--cascade",
    type=click.Choice(["background", "foreground", "orphan"]),
    default="background",
    show_default=True,
    help="How to delete the dependents of the release's resources.",
)
@click.option("--description", help="Description of the revision.")
@dry_run_flag("Simulate the command.")
@json_option
@click.pass_obj
def uninstall(session: Session, /, names: tuple[str, ...], output: str, **flags: Any) -> None:
    """Uninstall releases and delete their resources.

    \b
    Examples:
      steer package uninstall hello
    """
    helm = connect(session)
    for name in names:
        kept_resources = helm.uninstall(name, helm_flags(flags))
        if kept_resources:
            print_line(kept_resources.strip(), err=output == "json")
        if output == "text":
            print_line(f"package/{name} uninstalled{' (dry run)' if flags['dry_run'] else ''}")
    if output == "json":
        print_data(output, {"packages": names})


@click.command(cls=HelmCommand)
@click.argument("name")
@flag("--logs", text="Print the logs of the test pods.")
@list_option("--filter", metavar="name=TEST", text="Run only this test, or skip it with !name=TEST.")
@options.timeout_option
@json_option
@click.pass_obj
def test(session: Session, /, name: str, output: str, **flags: Any) -> None:
    """Run the tests of a release.

    \b
    Examples:
      steer package test hello --logs
    """
    for text in flags["filter"]:  # Helm would silently run all tests
        if not text.startswith(("name=", "!name=")):
            raise click.BadParameter(f"{text}: write name=TEST or !name=TEST", param_hint="--filter")
    result = connect(session).test(name, helm_flags(flags))
    if output == "json":
        print_data(output, result)
        return
    if flags["logs"]:
        click.echo(result.get("logs", ""))
    print_line(f"package/{name} tested: all tests succeeded")


COMMANDS = (install, upgrade, diff, rollback, uninstall, test)
