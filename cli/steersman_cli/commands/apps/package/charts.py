"""The `package` commands that work on a chart, without a cluster."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from steersman import config as configuration
from steersman_cli.commands.apps.package import options
from steersman_cli.commands.apps.package.options import flag
from steersman_cli.framework.options import list_option
from steersman_cli.framework.output import format_option, print_json, print_line, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.packages import _library, _manifests, _sources

SEVERITIES = ("UNKNOWN", "INFO", "WARNING", "ERROR")
DEFAULT_NAME = "release-name"  # as in Helm

_kube_version_option = click.option("--kube-version", help="Kubernetes version for .Capabilities.KubeVersion.")


def _namespace(session: Session) -> str:
    if not session.namespace:
        with suppress(configuration.ConfigError):
            return configuration.load(session.config, session.cluster).namespace
    return session.namespace or "default"


@click.command()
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
def template(
    session: Session,
    /,
    name: str,
    chart: str | None,
    include_crds: bool,
    disable_hooks: bool,
    skip_tests: bool,
    show_only: tuple[str, ...],
    output_dir: Path | None,
    release_name: bool,
    skip_schema_validation: bool,
    **flags: Any,
) -> None:
    """Render a chart's manifests without installing them.

    No cluster is needed. A single argument is the chart, and the release is then called release-name.

    \b
    Examples:
      steer package template hello ./chart --set greeting=Hi
      steer package template ./chart --show-only templates/web.yaml
    """
    if show_only and output_dir:
        raise click.UsageError("--show-only and --output-dir cannot be used together")
    if chart is None:
        name, chart = DEFAULT_NAME, name
    with options.take_chart(chart, flags, without_schemas=skip_schema_validation) as (path, values):
        settings = {**flags, "name": name, "namespace": _namespace(session)}
        manifests = _manifests.render(path, values, settings, include_crds=include_crds)
    skipped = _manifests.HOOK_EVENTS if disable_hooks else _manifests.TEST_EVENTS if skip_tests else frozenset()
    manifests = [manifest for manifest in manifests if not manifest.events & skipped]
    if output_dir:
        for file in _manifests.write(manifests, output_dir / name if release_name else output_dir):
            print_line(f"wrote {file}")
        return
    text = _manifests.as_text(manifests)
    click.echo((_manifests.only(text, show_only) if show_only else text).encode(), nl=False)


@click.command()
@click.argument("chart", default=".", type=Path)
@options.values_options
@options.schema_option
@_kube_version_option
@flag("--strict", text="Fail on warnings too.")
@flag("--with-subcharts", text="Check the charts in charts/ too.")
@flag("--quiet", text="Print only warnings and errors.")
@format_option
@click.pass_obj
def lint(session: Session, /, chart: Path, with_subcharts: bool, output: str, **flags: Any) -> int:
    """Check a chart directory for problems.

    \b
    Examples:
      steer package lint ./chart --strict
    """
    values = options.take_values(flags)
    charts = [chart]
    if with_subcharts:
        charts += sorted(
            [*(file.parent for file in chart.glob("charts/**/Chart.yaml")), *chart.glob("charts/**/*.tgz")]
        )
    report: dict[str, Any] = {"total_charts_linted": 0, "messages": [], "errors": []}
    for path in charts:
        with _library.errors() as library, _sources.staged(path, values) as staged:
            findings = library.lint(staged, values, namespace=_namespace(session), **flags)
        report = {key: total + findings[key] for key, total in report.items()}
        if output == "text":
            _print_findings(findings, f"{path}: " if with_subcharts else "", quiet=flags["quiet"])
    if output == "json":
        print_json(report)
    return 1 if report["errors"] else 0


def _print_findings(findings: dict[str, Any], prefix: str, *, quiet: bool) -> None:
    for message in findings["messages"]:
        if (severity := SEVERITIES[message["severity"]]) != "INFO" or not quiet:
            print_line(f"[{severity}] {prefix}{message['path']}: {message['error']}")
    for error in () if findings["messages"] else findings["errors"]:  # the chart could not be opened
        print_line(f"[ERROR] {prefix}{error}")


@click.command()
@click.argument("what", type=click.Choice(["values", "chart", "readme", "crds", "all"]))
@click.argument("chart")
@options.source_options
@format_option
def show(what: str, chart: str, output: str, **flags: Any) -> None:
    """Print a chart's default values, Chart.yaml, README or CRDs.

    \b
    Examples:
      steer package show values acme/postgres
    """
    with _sources.fetched(options.take_source(chart, flags)) as path, _library.errors() as library:
        text = library.show(str(path), output_format=what)
    if output == "json":
        print_json({what: text})
    else:
        click.echo(text, nl=False)


@click.command()
@click.argument("action", type=click.Choice(["build", "update", "list"]))
@click.argument("chart", default=".")
@flag("--plain-http", text="Use HTTP for OCI registries.")
@format_option
def dependency(action: str, chart: str, plain_http: bool, output: str) -> None:
    """Download or list a chart's dependencies.

    `build` downloads the versions in Chart.lock to charts/. `update` downloads the newest versions that Chart.yaml
    allows, and writes Chart.lock.

    \b
    Examples:
      steer package dependency build ./chart
    """
    if action != "list":
        _sources.download_dependencies(Path(chart), action, plain_http=plain_http)
    with _library.errors() as library:
        dependencies = library.dependency_list(chart)
    if output == "json":
        print_json({"dependencies": dependencies})
        return
    columns = ("name", "version", "repository", "status")
    print_rows([[column.upper() for column in columns], *([entry[key] for key in columns] for entry in dependencies)])


COMMANDS = (template, lint, show, dependency)
