"""`package`: install, upgrade, roll back and uninstall Helm charts."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import reduce
from typing import TYPE_CHECKING, Any, TypeVar

import click
import yaml

from steersman import config as configuration
from steersman import goyaml, kubeconfig
from steersman.cli.common.durations import seconds_of
from steersman.cli.common.output import format_option, print_json, print_line, print_rows
from steersman.cli.common.session import Session
from steersman.cli.formats.documents import yaml_text
from steersman.cli.insight.diff import Pair, differ, identity, unified
from steersman.packages import repositories
from steersman.packages.charts import ChartError, ChartName, Values, chart_name, merged, read_values

if TYPE_CHECKING:
    import helm_python as helm

F = TypeVar("F", bound=Callable[..., Any])
SEVERITIES = ("", "INFO", "WARNING", "ERROR")


def _helm() -> Any:
    """Import Helm's library, which is an optional dependency because of its size. Raises click.ClickException."""
    try:
        import helm_python  # noqa: PLC0415
    except ImportError:
        raise click.ClickException(
            "`steer package` needs Helm's library (75 MB): pip install helm-python-sdk"
        ) from None
    return helm_python


@contextmanager
def _helm_errors() -> Iterator[Any]:
    """Yield Helm's library, and convert its errors to click.ClickException."""
    library = _helm()
    try:
        yield library
    except (library.HelmError, ChartError) as error:
        raise click.ClickException(str(error)) from None


@contextmanager
def _helm_config(session: Session) -> Iterator[helm.Config]:
    """Helm's configuration for the current cluster."""
    cluster = configuration.load(session.config, session.cluster)
    content = yaml.safe_dump(kubeconfig.document(cluster))
    with _helm_errors() as library, library.Config(kubeconfig_content=content, namespace=_namespace(session)) as opened:
        yield opened


def _namespace(session: Session) -> str:
    return session.namespace or configuration.load(session.config, session.cluster).namespace


def _options(*options: Callable[[F], F]) -> Callable[[F], F]:
    """Several options as one decorator."""
    return lambda command: reduce(lambda made, option: option(made), reversed(options), command)


_source = _options(
    click.option("--repo", default="", metavar="URL", help="URL of the chart repository."),
    click.option("--version", default=None, help="Chart version.  [default: the latest]"),
)
_values = _options(
    click.option(
        "-f",
        "--values",
        "files",
        multiple=True,
        help="YAML file with values. Can be repeated, and the last file takes precedence.",
    ),
    click.option("--set", "given", multiple=True, metavar="A.B=C", help="Set a value. Can be repeated."),
    click.option("--set-string", "texts", multiple=True, metavar="A.B=C", help="Set a string value. Can be repeated."),
    click.option(
        "--set-file",
        "contents",
        multiple=True,
        metavar="A.B=FILE",
        help="Set a value to the contents of a file. Can be repeated.",
    ),
)
_waiting = _options(
    click.option("--wait", is_flag=True, help="Wait until all resources are ready."),
    click.option("--timeout", default="5m", show_default=True, help="How long to wait for resources and hooks."),
    click.option(
        "--atomic",
        "--rollback-on-failure",
        is_flag=True,
        help="Roll back the changes if the operation fails. Implies --wait.",
    ),
)


def _requested_values(options: Mapping[str, Any]) -> Values:
    library = _helm()
    parts = [
        read_values(options["files"]),
        *map(library.parse_set_string, options["given"]),
        *map(library.parse_set_string_values, options["texts"]),
        *map(library.parse_set_file, options["contents"]),
    ]
    return reduce(merged, parts, {})


def _arguments(chart: ChartName, options: Mapping[str, Any]) -> dict[str, Any]:
    """The arguments that install and upgrade share."""
    return {
        "chart_repo_url": chart.repository,
        "chart_version": options["version"],
        "timeout": int(seconds_of(options["timeout"])),
        "wait": "watcher" if options["wait"] or options["atomic"] else None,
        "rollback_on_failure": options["atomic"],
    }


def _print_release(release: Mapping[str, Any], what: str, output: str) -> None:
    if output == "json":
        print_json(release)
        return
    print_line(
        f"package/{release['name']} {what}: {release['chart_name']} {release['chart_version']}, revision {release['revision']}"
    )
    if release.get("notes"):
        print_line(f"\n{release['notes'].strip()}")


@click.group()
def package() -> None:
    """Install and manage Helm charts.

    The releases are ordinary Helm releases, so `helm` can manage them too.

    \b
    Examples:
      steer package install hello ./chart --wait
      steer package list
    """


@package.command()
@click.argument("name")
@click.argument("chart")
@_source
@_values
@_waiting
@click.option("--create-namespace", is_flag=True, help="Create the release's namespace if it does not exist.")
@click.option("--dry-run", is_flag=True, help="Print the manifests without installing them.")
@format_option
@click.pass_obj
def install(
    session: Session, /, name: str, chart: str, create_namespace: bool, dry_run: bool, output: str, **options: Any
) -> None:
    """Install a chart as the release NAME.

    CHART is a directory, an archive, REPOSITORY/CHART or an oci:// URL.

    \b
    Examples:
      steer package install hello ./chart --wait
      steer package install db acme/postgres -f values.yaml -n data --create-namespace
    """
    with _helm_config(session) as opened:
        found = chart_name(chart, options["repo"])
        release = opened.install(
            found.reference,
            name,
            _requested_values(options),
            create_namespace=create_namespace,
            dry_run="server" if dry_run else None,
            **_arguments(found, options),
        )
    if dry_run and output == "text":
        click.echo(release["manifest"])
        return
    _print_release(release, "installed", output)


@package.command()
@click.argument("name")
@click.argument("chart")
@_source
@_values
@_waiting
@click.option("-i", "--install", "or_install", is_flag=True, help="Install the release if it does not exist.")
@click.option("--create-namespace", is_flag=True, help="Create the release's namespace if it does not exist.")
@click.option("--reuse-values", is_flag=True, help="Start from the values of the previous revision.")
@format_option
@click.pass_obj
def upgrade(
    session: Session,
    /,
    name: str,
    chart: str,
    or_install: bool,
    create_namespace: bool,
    reuse_values: bool,
    output: str,
    **options: Any,
) -> None:
    """Upgrade a release to a new chart version or new values.

    \b
    Examples:
      steer package upgrade hello ./chart --set greeting=Hi --atomic
    """
    with _helm_config(session) as opened:
        found, values = chart_name(chart, options["repo"]), _requested_values(options)
        arguments = _arguments(found, options)
        if or_install and not opened.list(all_states=True, name_filter=f"^{name}$"):
            release = opened.install(found.reference, name, values, create_namespace=create_namespace, **arguments)
        else:
            release = opened.upgrade(found.reference, name, values, reuse_values=reuse_values, **arguments)
    _print_release(release, "upgraded", output)


@package.command()
@click.argument("name")
@click.argument("chart")
@_source
@_values
@click.option("--reuse-values", is_flag=True, help="Start from the values of the previous revision.")
@click.pass_obj
def diff(session: Session, /, name: str, chart: str, reuse_values: bool, **options: Any) -> int:
    """Show what an upgrade would change.

    The exit code is 1 if there are differences.

    \b
    Examples:
      steer package diff hello ./chart --set greeting=Hi
    """
    with _helm_config(session) as opened:
        found = chart_name(chart, options["repo"])
        before = _objects(opened.status(name)["manifest"])
        planned = opened.upgrade(
            found.reference,
            name,
            _requested_values(options),
            dry_run="server",
            reuse_values=reuse_values,
            chart_repo_url=found.repository,
            chart_version=options["version"],
        )
    after = _objects(planned["manifest"])
    pairs: list[Pair] = [(before.get(key), after.get(key)) for key in sorted(before.keys() | after.keys())]
    changed = [pair for pair in pairs if differ(*pair)]
    for pair in changed:
        for line in unified(*pair):
            print_line(line)
    return 1 if changed else 0


def _objects(manifest: str) -> dict[Any, Any]:
    return {identity(document): document for document in goyaml.documents(manifest) if document}


@package.command()
@click.argument("name")
@click.argument("revision", type=int, required=False)
@click.option("--wait", is_flag=True, help="Wait until all resources are ready.")
@format_option
@click.pass_obj
def rollback(session: Session, name: str, revision: int | None, wait: bool, output: str) -> None:
    """Roll back a release to REVISION, or to the previous revision.

    \b
    Examples:
      steer package rollback hello
      steer package rollback hello 2 --wait
    """
    with _helm_config(session) as opened:
        opened.rollback(name, version=revision, wait="watcher" if wait else None)
        release = opened.status(name)
    _print_release(release, "rolled back", output)


@package.command()
@click.argument("names", nargs=-1, required=True)
@click.option(
    "--keep-history", is_flag=True, help="Keep the release history, so that `rollback` can restore the release."
)
@click.option("--ignore-not-found", is_flag=True, help="Do not fail if a release does not exist.")
@click.option("--wait", is_flag=True, help="Wait until all resources are deleted.")
@format_option
@click.pass_obj
def uninstall(
    session: Session, names: tuple[str, ...], keep_history: bool, ignore_not_found: bool, wait: bool, output: str
) -> None:
    """Uninstall releases and delete their resources.

    \b
    Examples:
      steer package uninstall hello
    """
    with _helm_config(session) as opened:
        for name in names:
            opened.uninstall(
                name,
                keep_history=keep_history,
                ignore_not_found=ignore_not_found,
                wait="watcher" if wait else None,
            )
    if output == "json":
        print_json({"packages": names})
        return
    for name in names:
        print_line(f"package/{name} uninstalled")


@package.command("list")
@click.option("-A", "--all-namespaces", is_flag=True, help="List releases in all namespaces.")
@format_option
@click.pass_obj
def list_packages(session: Session, all_namespaces: bool, output: str) -> None:
    """List releases, including failed ones.

    \b
    Examples:
      steer package list --all-namespaces
    """
    with _helm_config(session) as opened:
        releases = opened.list(all_states=True, all_namespaces=all_namespaces)
    if output == "json":
        print_json({"packages": releases})
        return
    _print_releases(releases, "name", "namespace")


@package.command()
@click.argument("name")
@format_option
@click.pass_obj
def history(session: Session, name: str, output: str) -> None:
    """List the revisions of a release.

    \b
    Examples:
      steer package history hello
    """
    with _helm_config(session) as opened:
        releases = opened.history(name)
    if output == "json":
        print_json({"revisions": releases})
        return
    _print_releases(releases)


def _print_releases(releases: list[dict[str, Any]], *first: str) -> None:
    columns = (*first, "revision", "status", "chart_name", "chart_version", "app_version", "deployed_at")
    heads = [column.replace("chart_name", "chart").replace("_", " ").upper() for column in columns]
    print_rows([heads, *([str(release.get(column) or "-") for column in columns] for release in releases)])


@package.command()
@click.argument("name")
@format_option
@click.pass_obj
def status(session: Session, name: str, output: str) -> None:
    """Show the status and notes of a release.

    \b
    Examples:
      steer package status hello
    """
    with _helm_config(session) as opened:
        release = opened.status(name)
    _print_release(release, release["status"], output)


@package.command("get")
@click.argument("what", type=click.Choice(["values", "manifest", "notes", "all"]))
@click.argument("name")
@click.option("--revision", type=int, help="Revision to read.  [default: the latest]")
@click.option("-a", "--all", "computed", is_flag=True, help="Include the chart's default values.")
@format_option
@click.pass_obj
def get_(session: Session, what: str, name: str, revision: int | None, computed: bool, output: str) -> None:
    """Print the values, manifest or notes of a release.

    \b
    Examples:
      steer package get values hello --all
      steer package get manifest hello --revision 2
    """
    with _helm_config(session) as opened:
        found: Any
        if what == "values":
            found = opened.get_values(name, all_values=computed, revision=revision)
        else:
            release = opened.get_all(name, revision=revision)
            found = release if what == "all" else release["summary"].get(what) or ""
    if output == "json":
        print_json(found)
    else:
        click.echo(found if isinstance(found, str) else yaml_text(found), nl=not isinstance(found, dict))


@package.command()
@click.argument("name")
@click.argument("chart")
@_source
@_values
@click.pass_obj
def template(session: Session, /, name: str, chart: str, **options: Any) -> None:
    """Render a chart's manifests without installing them.

    \b
    Examples:
      steer package template hello ./chart --set greeting=Hi
    """
    with _helm_config(session) as opened:
        found = chart_name(chart, options["repo"])
        release = opened.install(
            found.reference,
            name,
            _requested_values(options),
            dry_run="client",
            chart_repo_url=found.repository,
            chart_version=options["version"],
        )
    click.echo(release["manifest"])


@package.command()
@click.argument("chart", default=".")
@_values
@click.option("--strict", is_flag=True, help="Fail on warnings too.")
@format_option
def lint(chart: str, strict: bool, output: str, **options: Any) -> int:
    """Check a chart directory for problems.

    \b
    Examples:
      steer package lint ./chart --strict
    """
    with _helm_errors() as library:
        report = library.lint(chart, _requested_values(options), strict=strict)
    if output == "json":
        print_json(report)
    for message in report["messages"] if output == "text" else ():
        print_line(f"[{SEVERITIES[message['severity']]}] {message['path']}: {message['error']}")
    worst = max((message["severity"] for message in report["messages"]), default=0)
    return 1 if report["errors"] or worst >= (2 if strict else 3) else 0


@package.command()
@click.argument("name")
@click.option("--logs", is_flag=True, help="Print the logs of the test pods.")
@click.option("--timeout", default="5m", show_default=True, help="How long to wait for the tests.")
@format_option
@click.pass_obj
def test(session: Session, name: str, logs: bool, timeout: str, output: str) -> None:
    """Run the tests of a release.

    \b
    Examples:
      steer package test hello --logs
    """
    with _helm_config(session) as opened:
        result = opened.test(name, logs=logs, timeout=int(seconds_of(timeout)))
    if output == "json":
        print_json(result)
        return
    if logs:
        click.echo(result.get("logs", ""))
    print_line(f"package/{name} tested: all tests succeeded")


@package.group()
def repo() -> None:
    """Manage chart repositories.

    The list of repositories is shared with `helm`.

    \b
    Examples:
      steer package repo add acme https://charts.example.com
    """


@repo.command("add")
@click.argument("name")
@click.argument("url")
def add_repository(name: str, url: str) -> None:
    """Add a chart repository.

    \b
    Examples:
      steer package repo add acme https://charts.example.com
    """
    if not url.startswith(("http://", "https://")):
        raise click.ClickException(
            f"{url} is not a repository URL: it must start with https:// or http://. Charts at oci:// URLs can "
            "be installed without adding a repository"
        )
    kept = [entry for entry in repositories.repositories() if entry["name"] != name]
    repositories.save([*kept, {"name": name, "url": url}])
    print_line(f"repository/{name} added")


@repo.command("list")
@format_option
def list_repositories(output: str) -> None:
    """List the chart repositories.

    \b
    Examples:
      steer package repo list
    """
    found = [{"name": entry["name"], "url": entry["url"]} for entry in repositories.repositories()]
    if output == "json":
        print_json({"repositories": found})
        return
    print_rows([["NAME", "URL"], *([entry["name"], entry["url"]] for entry in found)])


@repo.command("remove")
@click.argument("name")
def remove_repository(name: str) -> None:
    """Remove a chart repository.

    Installed releases are not affected.

    \b
    Examples:
      steer package repo remove acme
    """
    known = repositories.repositories()
    kept = [entry for entry in known if entry["name"] != name]
    if len(kept) == len(known):
        raise click.ClickException(f"repository {name} not found")
    repositories.save(kept)
    print_line(f"repository/{name} removed")
