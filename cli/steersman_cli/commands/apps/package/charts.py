"""The `package` commands that work on a chart, without a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from steersman_cli.commands.apps.package import options
from steersman_cli.commands.apps.package.connection import connect
from steersman_cli.commands.apps.package.options import flag
from steersman_cli.commands.apps.package.passthrough import HelmCommand
from steersman_cli.framework.options import list_option
from steersman_cli.framework.output import json_option, print_data, print_line, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.packages.reports import DEPENDENCY_COLUMNS, SEVERITIES

DEFAULT_NAME = "release-name"  # as in Helm

_kube_version_option = click.option("--kube-version", help="Kubernetes version for .Capabilities.KubeVersion.")


@click.command(cls=HelmCommand)
@click.argument("name")
@click.argument("chart", required=False)
@options.chart_options
@_kube_version_option
@list_option("-a", "--api-versions", text="API version to add to .Capabilities.APIVersions. Can be repeated.")
@flag("--is-upgrade", text="Set .Release.IsUpgrade instead of .Release.IsInstall.")
@flag("--include-crds", text="Include the chart's crds/ directory.")
@options.hooks_option
@flag("--skip-tests", text="Leave out the chart's tests.")
@click.option("-s", "--show-only", multiple=True, metavar="PATH", help="Print only this template. Can be repeated.")
@click.option("--output-dir", type=Path, metavar="DIRECTORY", help="Write the manifests to files in this directory.")
@flag("--release-name", text="Add the release's name to the path of --output-dir.")
@click.pass_obj
def template(session: Session, /, name: str, chart: str | None, **flags: Any) -> None:
    """Render a chart's manifests without installing them.

    No cluster is needed. A single argument is the chart, and the release is then called release-name.

    \b
    Examples:
      steer package template hello ./chart --set greeting=Hi
      steer package template ./chart --show-only templates/web.yaml
    """
    if chart is None:
        name, chart = DEFAULT_NAME, name
    connect(session, needs_cluster=False).template(name, chart, flags)


@click.command(cls=HelmCommand)
@click.argument("chart", default=".", type=Path)
@options.values_options
@options.schema_option
@_kube_version_option
@flag("--strict", text="Fail on warnings too.")
@flag("--with-subcharts", text="Check the charts in charts/ too.")
@flag("--quiet", text="Print only warnings and errors.")
@json_option
@click.pass_obj
def lint(session: Session, /, chart: Path, quiet: bool, output: str, **flags: Any) -> int:
    """Check a chart directory for problems.

    \b
    Examples:
      steer package lint ./chart --strict
    """
    report = connect(session, needs_cluster=False).lint(chart, dict(flags))
    if output == "json":
        print_data(output, report)
    else:
        for message in report["messages"]:
            if (severity := SEVERITIES[message["severity"]]) != "INFO" or not quiet:
                prefix = f"{message['chart']}: " if flags["with_subcharts"] else ""
                print_line(f"[{severity}] {prefix}{message['path']}: {message['error']}")
        for error in report["errors"]:
            if all(message["error"] != error for message in report["messages"]):  # a chart could not be opened
                print_line(f"[ERROR] {error}")
    return 1 if report["errors"] else 0


@click.command(cls=HelmCommand)
@click.argument("what", type=click.Choice(["values", "chart", "readme", "crds", "all"]))
@click.argument("chart")
@options.source_options
@json_option
@click.pass_obj
def show(session: Session, /, what: str, chart: str, output: str, **flags: Any) -> None:
    """Print a chart's default values, Chart.yaml, README or CRDs.

    \b
    Examples:
      steer package show values acme/postgres
    """
    text = connect(session, needs_cluster=False).show(what, chart, flags)
    if output == "json":
        print_data(output, {what: text})
    else:
        click.echo(text, nl=False)


@click.command(cls=HelmCommand)
@click.argument("action", type=click.Choice(["build", "update", "list"]))
@click.argument("chart", default=".")
@flag("--plain-http", text="Use HTTP for OCI registries.")
@json_option
@click.pass_obj
def dependency(session: Session, action: str, chart: str, plain_http: bool, output: str) -> None:
    """Download or list a chart's dependencies.

    `build` downloads the versions in Chart.lock to charts/. `update` downloads the newest versions that Chart.yaml
    allows, and writes Chart.lock.

    \b
    Examples:
      steer package dependency build ./chart
    """
    dependencies = connect(session, needs_cluster=False).dependency(action, chart, {"plain_http": plain_http})
    if output == "json":
        print_data(output, {"dependencies": dependencies})
        return
    columns = DEPENDENCY_COLUMNS
    print_rows([[column.upper() for column in columns], *([entry[key] for key in columns] for entry in dependencies)])


COMMANDS = (template, lint, show, dependency)
