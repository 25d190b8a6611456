"""`package`: Helm charts as versioned units: installed, upgraded, rolled back, removed."""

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
    """Helm's library, which comes as an extra: it is large. Raises click.ClickException."""
    try:
        import helm_python  # noqa: PLC0415
    except ImportError:
        raise click.ClickException("charts need Helm's library (75 MB): pip install helm-python-sdk") from None
    return helm_python


@contextmanager
def _helm_errors() -> Iterator[Any]:
    """Helm's library; its errors become this program's."""
    library = _helm()
    try:
        yield library
    except (library.HelmError, ChartError) as error:
        raise click.ClickException(str(error)) from None


@contextmanager
def _opened(session: Session) -> Iterator[helm.Config]:
    """Helm, as it works with the cluster in use."""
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
    click.option("--repo", default="", metavar="URL", help="The repository that has the chart."),
    click.option("--version", default=None, help="Of the chart.  [default: the newest]"),
)
_values = _options(
    click.option("-f", "--values", "files", multiple=True, help="A file of values; repeatable, the last one counts."),
    click.option("--set", "given", multiple=True, metavar="A.B=C", help="A value; repeatable."),
    click.option("--set-string", "texts", multiple=True, metavar="A.B=C", help="A value that is a text."),
    click.option("--set-file", "contents", multiple=True, metavar="A.B=FILE", help="A value that is a file's content."),
)
_waiting = _options(
    click.option("--wait", is_flag=True, help="Until everything runs."),
    click.option("--timeout", default="5m", show_default=True, help="For that, and for hooks."),
    click.option("--atomic", "--rollback-on-failure", is_flag=True, help="Go back when it fails. Includes --wait."),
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
    """What install and upgrade have in common."""
    return {
        "chart_repo_url": chart.repository,
        "chart_version": options["version"],
        "timeout": int(seconds_of(options["timeout"])),
        "wait": "watcher" if options["wait"] or options["atomic"] else None,
        "rollback_on_failure": options["atomic"],
    }


def _released(release: Mapping[str, Any], what: str, output: str) -> None:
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
    """Helm charts: install, upgrade, go back, uninstall. `helm` sees the same releases."""


@package.command()
@click.argument("name")
@click.argument("chart")
@_source
@_values
@_waiting
@click.option("--create-namespace", is_flag=True)
@click.option("--dry-run", is_flag=True, help="Only show what would be made.")
@format_option
@click.pass_obj
def install(
    session: Session, /, name: str, chart: str, create_namespace: bool, dry_run: bool, output: str, **options: Any
) -> None:
    """Install a chart as NAME. CHART is a folder, an archive, REPOSITORY/CHART or oci://…"""
    with _opened(session) as opened:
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
        print_line(release["manifest"])
        return
    _released(release, "installed", output)


@package.command()
@click.argument("name")
@click.argument("chart")
@_source
@_values
@_waiting
@click.option("-i", "--install", "or_install", is_flag=True, help="Install it if it is not there.")
@click.option("--create-namespace", is_flag=True)
@click.option("--reuse-values", is_flag=True, help="Begin with the values of the last release.")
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
    """Upgrade a package to another version of its chart, or to other values."""
    with _opened(session) as opened:
        found, values = chart_name(chart, options["repo"]), _requested_values(options)
        arguments = _arguments(found, options)
        if or_install and not opened.list(all_states=True, name_filter=f"^{name}$"):
            release = opened.install(found.reference, name, values, create_namespace=create_namespace, **arguments)
        else:
            release = opened.upgrade(found.reference, name, values, reuse_values=reuse_values, **arguments)
    _released(release, "upgraded", output)


@package.command()
@click.argument("name")
@click.argument("chart")
@_source
@_values
@click.option("--reuse-values", is_flag=True, help="Begin with the values of the last release.")
@click.pass_obj
def diff(session: Session, /, name: str, chart: str, reuse_values: bool, **options: Any) -> int:
    """Show what an upgrade would change. The exit code is 1 when it would change something."""
    with _opened(session) as opened:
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
            click.echo(line)
    return 1 if changed else 0


def _objects(manifest: str) -> dict[Any, Any]:
    return {identity(document): document for document in goyaml.documents(manifest) if document}


@package.command()
@click.argument("name")
@click.argument("revision", type=int, required=False)
@click.option("--wait", is_flag=True, help="Until everything runs.")
@format_option
@click.pass_obj
def rollback(session: Session, name: str, revision: int | None, wait: bool, output: str) -> None:
    """Go back to a revision; the one before when none is named."""
    with _opened(session) as opened:
        opened.rollback(name, version=revision, wait="watcher" if wait else None)
        release = opened.status(name)
    _released(release, "rolled back", output)


@package.command()
@click.argument("names", nargs=-1, required=True)
@click.option("--keep-history", is_flag=True, help="So that `rollback` can bring it back.")
@click.option("--ignore-not-found", is_flag=True)
@click.option("--wait", is_flag=True, help="Until everything is gone.")
@format_option
@click.pass_obj
def uninstall(
    session: Session, names: tuple[str, ...], keep_history: bool, ignore_not_found: bool, wait: bool, output: str
) -> None:
    """Remove packages and all that they made."""
    with _opened(session) as opened:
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
@click.option("-A", "--all-namespaces", is_flag=True)
@format_option
@click.pass_obj
def list_packages(session: Session, all_namespaces: bool, output: str) -> None:
    """List packages, also those that failed."""
    with _opened(session) as opened:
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
    """List a package's revisions."""
    with _opened(session) as opened:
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
    """Show a package's status and notes."""
    with _opened(session) as opened:
        release = opened.status(name)
    _released(release, release["status"], output)


@package.command("get")
@click.argument("what", type=click.Choice(["values", "manifest", "notes", "all"]))
@click.argument("name")
@click.option("--revision", type=int)
@click.option("-a", "--all", "computed", is_flag=True, help="With the chart's own values.")
@format_option
@click.pass_obj
def get_(session: Session, what: str, name: str, revision: int | None, computed: bool, output: str) -> None:
    """Show the values, objects or notes of a package."""
    with _opened(session) as opened:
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
    """Show the objects that a chart makes, without installing it."""
    with _opened(session) as opened:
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
@click.option("--strict", is_flag=True, help="Warnings fail, too.")
@format_option
def lint(chart: str, strict: bool, output: str, **options: Any) -> int:
    """Look for mistakes in a chart's folder."""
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
@click.option("--logs", is_flag=True, help="Show what the tests wrote.")
@click.option("--timeout", default="5m", show_default=True)
@format_option
@click.pass_obj
def test(session: Session, name: str, logs: bool, timeout: str, output: str) -> None:
    """Run the tests that a package's chart has."""
    with _opened(session) as opened:
        result = opened.test(name, logs=logs, timeout=int(seconds_of(timeout)))
    if output == "json":
        print_json(result)
        return
    if logs:
        click.echo(result.get("logs", ""))
    print_line(f"package/{name} tested: all tests succeeded")


@package.group()
def repo() -> None:
    """Chart repositories, which `helm` knows, too."""


@repo.command("add")
@click.argument("name")
@click.argument("url")
def add_repository(name: str, url: str) -> None:
    """Add a repository."""
    if not url.startswith(("http://", "https://")):
        raise click.ClickException(
            f"{url} is no repository's address: it begins with https://; charts at oci://… need none"
        )
    kept = [entry for entry in repositories.repositories() if entry["name"] != name]
    repositories.save([*kept, {"name": name, "url": url}])
    print_line(f"repository/{name} added")


@repo.command("list")
@format_option
def list_repositories(output: str) -> None:
    """List the repositories."""
    found = [{"name": entry["name"], "url": entry["url"]} for entry in repositories.repositories()]
    if output == "json":
        print_json({"repositories": found})
        return
    print_rows([["NAME", "URL"], *([entry["name"], entry["url"]] for entry in found)])


@repo.command("remove")
@click.argument("name")
def remove_repository(name: str) -> None:
    """Forget a repository. Packages from it stay."""
    known = repositories.repositories()
    kept = [entry for entry in known if entry["name"] != name]
    if len(kept) == len(known):
        raise click.ClickException(f"there is no repository {name}")
    repositories.save(kept)
    print_line(f"repository/{name} removed")
