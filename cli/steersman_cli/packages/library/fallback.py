"""The methods of `packages.helm.Helm`, implemented with the library."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import fields
from pathlib import Path
from typing import Any, Final

import click

from steersman_cli.packages.charts import ChartError, Values
from steersman_cli.packages.helm import ACCESS_FLAGS, Flags, Release
from steersman_cli.packages.library import _actions, _library, _manifests, _sources
from steersman_cli.packages.library._values import ValueFlags, requested_values
from steersman_cli.packages.repositories import Entry

# Helm's flags for which the library has another name.
OPTION_NAMES: Final = {
    "no_hooks": "disable_hooks",
    "server_side": "server_side_apply",
    "history_max": "max_history",
    "render_subchart_notes": "sub_notes",
    "cascade": "deletion_propagation",
}
UPGRADE_ONLY: Final = ("reuse_values", "reset_values", "reset_then_reuse_values", "history_max", "cleanup_on_fail")


class Library:
    """Runs Helm commands with helm-python-sdk. The methods remove the entries that they use from `flags`."""

    def __init__(self, namespace: str, kubeconfig: str) -> None:
        self._namespace = namespace
        self._config = {
            "kubeconfig_content": kubeconfig,
            "namespace": namespace,
            "storage_driver": os.environ.get("HELM_DRIVER"),
        }

    @contextmanager
    def _storage(self) -> Iterator[Any]:
        with _library.errors() as library, library.Config(**self._config) as storage:
            yield storage

    def deploy(self, action: str, name: str, chart: str, flags: Flags) -> Release:
        if flags.pop("install", False):
            revisions = self.history(name)
            if not revisions or revisions[-1]["status"] == "uninstalled":
                action = "install"
                flags = {key: flags[key] for key in flags.keys() - UPGRADE_ONLY} | {"replace": bool(revisions)}
        if action == "install":
            flags["server_side"] = flags["server_side"] != "false"
        else:
            flags.pop("create_namespace", None)
        with _take_chart(chart, flags) as (path, values):
            return _actions.run(action, self._config, name, _options(flags), path, values)

    def rollback(self, name: str, revision: int | None, flags: Flags) -> None:
        _actions.run("rollback", self._config, name, _options(flags) | {"version": revision})

    def uninstall(self, name: str, flags: Flags) -> str:
        return _actions.run("uninstall", self._config, name, _options(flags))["info"]

    def test(self, name: str, flags: Flags) -> dict[str, Any]:
        for text in flags.pop("filter"):
            flags.setdefault("exclude_names" if text.startswith("!") else "include_names", []).append(
                text.partition("=")[2]
            )
        return _actions.run("test_run", self._config, name, _options(flags))

    def status(self, name: str, revision: int | None = None) -> Release:
        with self._storage() as storage:
            return storage.status(name, revision=revision)

    def releases(self, flags: Flags, *, detailed: bool) -> list[Release]:
        with self._storage() as storage:
            releases = storage.list(
                all_states=True, all_namespaces=flags["all_namespaces"], name_filter=flags["filter"]
            )
        return releases if detailed else list(map(_row, releases))

    def history(self, name: str, *, detailed: bool = False) -> list[Release]:
        with self._storage() as storage, suppress(_library.load().HelmNotFoundError):
            return storage.history(name) if detailed else list(map(_row, storage.history(name)))
        return []

    def get(self, section: str, name: str, revision: int | None = None, *, computed: bool = False) -> Any:
        with self._storage() as storage:
            if section == "values":
                return storage.get_values(name, all_values=computed, revision=revision)
            return (storage.get_all if section == "all" else storage.get_metadata)(name, revision=revision)

    def template(self, name: str, chart: str, flags: Flags) -> None:
        if flags["show_only"] and flags["output_dir"]:
            raise ChartError("--show-only and --output-dir cannot be used together")
        settings = {key: flags[key] for key in ("kube_version", "api_versions", "is_upgrade", "enable_dns")}
        settings |= {"name": name, "namespace": self._namespace}
        with _take_chart(chart, flags, without_schemas=flags["skip_schema_validation"]) as (path, values):
            manifests = _manifests.render(path, values, settings, include_crds=flags["include_crds"])
        skipped = _manifests.HOOK_EVENTS if flags["no_hooks"] else _manifests.TEST_EVENTS if flags["skip_tests"] else ()
        manifests = [manifest for manifest in manifests if manifest.events.isdisjoint(skipped)]
        if directory := flags["output_dir"]:
            for file in _manifests.write(manifests, directory / name if flags["release_name"] else directory):
                click.echo(f"wrote {file}")
            return
        text = _manifests.as_text(manifests)
        click.echo((_manifests.only(text, flags["show_only"]) if flags["show_only"] else text).encode(), nl=False)

    def show(self, section: str, chart: str, flags: Flags) -> str:
        with _sources.fetched(_take_source(chart, flags)) as path, _library.errors() as library:
            return library.show(str(path), output_format=section)

    def lint(self, chart: Path, flags: Flags) -> dict[str, Any]:
        values, charts = _take_values(flags), [chart]
        if flags.pop("with_subcharts"):
            charts += sorted(
                [*(file.parent for file in chart.glob("charts/**/Chart.yaml")), *chart.glob("charts/**/*.tgz")]
            )
        report: dict[str, Any] = {"total_charts_linted": 0, "messages": [], "errors": []}
        for path in charts:
            with _library.errors() as library, _sources.staged(path, values) as staged:
                findings = library.lint(staged, values, namespace=self._namespace, **flags)
            findings["messages"] = [message | {"chart": str(path)} for message in findings["messages"]]
            report = {key: total + findings[key] for key, total in report.items()}
        return report

    def dependency(self, action: str, chart: str, flags: Flags) -> list[dict[str, str]]:
        if action != "list":
            _sources.download_dependencies(Path(chart), action, **flags)
        with _library.errors() as library:
            return library.dependency_list(chart)

    def check_repository(self, entry: Entry) -> None:
        if any(key in entry for key in ("caFile", "certFile", "keyFile")):
            print(f"Warning: {entry['url']} is not checked, because that needs the helm program", file=sys.stderr)
            return
        access = {key: entry[key] for key in ("username", "password", "insecure_skip_tls_verify") if key in entry}
        with _library.errors() as library:
            library.repo_index(entry["url"], **access)


def _row(release: Release) -> Release:
    """Add the columns of `helm list`."""
    return release | {
        "chart": f"{release['chart_name']}-{release['chart_version']}",
        "updated": release.get("deployed_at", ""),
    }


def _take_source(chart: str, flags: Flags) -> _sources.Source:
    access = {_sources.REPOSITORY_KEYS[key]: flags.pop(name) for key, name in ACCESS_FLAGS.items()}
    access["plain_http"] = flags.pop("plain_http")
    devel = flags.pop("devel")
    version = flags.pop("version") or (">0.0.0-0" if devel else "")
    keyring = flags.pop("keyring") or str(Path(os.environ.get("GNUPGHOME") or Path.home() / ".gnupg", "pubring.gpg"))
    return _sources.Source(chart, flags.pop("repo"), version, access, keyring if flags.pop("verify") else None)


def _take_values(flags: Flags) -> Values:
    return requested_values(ValueFlags(**{field.name: flags.pop(field.name) for field in fields(ValueFlags)}))


@contextmanager
def _take_chart(chart: str, flags: Flags, *, without_schemas: bool = False) -> Iterator[tuple[Path, Values]]:
    """Yield the chart and the values that the flags select, and remove those flags."""
    values = _take_values(flags)
    with _sources.fetched(_take_source(chart, flags)) as path:
        for warning in _sources.check_installable(path, update_dependencies=flags.pop("dependency_update")):
            click.echo(f"Warning: {warning}", err=True)
        with _sources.staged(path, values, without_schemas=without_schemas) as staged:
            yield staged, values


def _options(flags: Flags) -> Flags:
    options = {OPTION_NAMES.get(name, name): value for name, value in flags.items()}
    if "timeout" in options:
        options["timeout_seconds"] = int(options.pop("timeout").removesuffix("s"))
    if options.get("server_side_apply", "") is None:
        options["server_side_apply"] = "auto"
    if "labels" in options:
        options["labels"] = dict(label.split("=", 1) for label in options["labels"]) or None
    return options
