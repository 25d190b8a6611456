"""Helm's commands, with results in the form of `steer package -o json`.

`flags` are keyed by Helm's own flag names, with _ for -. All methods raise ChartError.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import yaml

from steersman_cli.packages import reports
from steersman_cli.packages.charts import ChartError, is_in_repository
from steersman_cli.packages.process import HelmExitError, HelmProcess
from steersman_cli.packages.repositories import Entry, repositories

Flags = dict[str, Any]
Release = dict[str, Any]

UNLIMITED: Final = 2**31 - 1  # by default, Helm silently truncates lists at 256 rows and table cells at 80 characters
PARALLEL_QUERIES: Final = 4
HTTP: Final = ("http://", "https://")
# The keys of an entry in repositories.yaml, and the flags that set them.
ACCESS_FLAGS: Final = {
    "username": "username",
    "password": "password",
    "caFile": "ca_file",
    "certFile": "cert_file",
    "keyFile": "key_file",
    "insecure_skip_tls_verify": "insecure_skip_tls_verify",
    "pass_credentials_all": "pass_credentials",
}
# No JSON output of Helm has all these fields. Go's quoted strings are valid YAML.
SUMMARY_TEMPLATE: Final = """{{with .Release}}
name: {{printf "%q" .Name}}
namespace: {{printf "%q" .Namespace}}
revision: {{.Version}}
status: {{printf "%q" .Info.Status}}
notes: {{printf "%q" .Info.Notes}}
deployed_at: "{{.Info.LastDeployed.Format "2006-01-02T15:04:05Z07:00"}}"
chart_name: {{printf "%q" .Chart.Metadata.Name}}
chart_version: {{printf "%q" .Chart.Metadata.Version}}
app_version: {{printf "%q" .Chart.Metadata.AppVersion}}
labels: { {{range $key, $value := .Labels}}{{printf "%q: %q" $key $value}}, {{end}} }
manifest: {{printf "%q" .Manifest}}
{{end}}"""


@dataclass(frozen=True, slots=True)
class Helm:
    """The `helm` program."""

    process: HelmProcess

    def deploy(self, action: str, name: str, chart: str, flags: Flags) -> Release:
        """Install or upgrade a release."""
        words = command_line(flags | {"output": "json"}, name, chart)
        output = self._for_chart(chart, flags).run(action, *words, capture=True).stdout
        release = json.loads(output.splitlines()[-1])  # the progress of downloads may come first
        info, metadata = release["info"], release["chart"]["metadata"]
        labels = dict(label.split("=", 1) for label in flags.get("labels", ()))
        if release["version"] > 1:  # an upgraded release inherits labels, which Helm's JSON lacks
            try:
                labels = self.get("metadata", name).get("labels", {}) | labels
            except ChartError as error:
                print(f"Warning: the {action} succeeded, but its labels cannot be read: {error}", file=sys.stderr)
        summary = {
            "name": release["name"],
            "namespace": release["namespace"],
            "revision": release["version"],
            "status": info["status"],
            "notes": info.get("notes"),
            "deployed_at": re.sub(r"\.\d+", "", info["last_deployed"]),
            "chart_name": metadata["name"],
            "chart_version": metadata["version"],
            "app_version": metadata.get("appVersion"),
            "labels": {key: value for key, value in labels.items() if value != "null"},  # null removes a label
            "manifest": release.get("manifest"),
        }
        return _without_empty(summary)

    def rollback(self, name: str, revision: int | None, flags: Flags) -> None:
        self.process.run("rollback", *command_line(flags, name, str(revision or 0)), capture=True)

    def uninstall(self, name: str, flags: Flags) -> str:
        """Uninstall a release. Returns Helm's note about the resources that it kept."""
        output = self.process.run("uninstall", *command_line(flags, name), capture=True).stdout
        return output.decode(errors="replace").replace(f'release "{name}" uninstalled\n', "")

    def test(self, name: str, flags: Flags) -> dict[str, Any]:
        output = self.process.run("test", *command_line(flags, name), capture=True).stdout
        _, heading, logs = output.decode(errors="replace").partition("POD LOGS:")
        return {"logs": heading + logs, "release": _without_empty(self.status(name) | {"manifest": ""})}

    def status(self, name: str, revision: int | None = None, namespace: str = "") -> Release:
        flags = {"template": SUMMARY_TEMPLATE, "revision": revision, "namespace": namespace}
        output = self.process.query("get", "all", *command_line(flags, name))
        return _without_empty(yaml.load(output, getattr(yaml, "CSafeLoader", yaml.SafeLoader)))  # noqa: S506

    def releases(self, flags: Flags, *, detailed: bool) -> list[Release]:
        """List releases in all states. `detailed` costs one run of Helm for each release."""
        rows = self._json("list", flags | {"max": UNLIMITED})
        return self._details((row["name"], None, row["namespace"]) for row in rows) if detailed else rows

    def history(self, name: str, *, detailed: bool = False) -> list[Release]:
        """List a release's revisions, oldest first. There are none if the release does not exist."""
        try:
            rows = self._json("history", {"max": UNLIMITED}, name)
        except ChartError as error:
            if "release: not found" in str(error):
                return []
            raise
        if not detailed:
            return rows
        revisions = self._details((name, row["revision"], "") for row in rows)
        for release in revisions:  # Helm hides its own labels when it is asked for a particular revision
            helm_labels = {
                "name": name,
                "owner": "helm",
                "status": release["status"],
                "version": str(release["revision"]),
            }
            release["labels"] = release.get("labels", {}) | helm_labels
        return revisions

    def get(self, section: str, name: str, revision: int | None = None, *, computed: bool = False) -> Any:
        """Return a release's `values`, `metadata` or `all`."""
        if section != "all":
            return self._json(f"get {section}", {"revision": revision, "all": computed and section == "values"}, name)
        release = self._json("status", {"revision": revision}, name)
        release["info"].pop("resources", None)
        summary = self.status(name, revision)
        return {key: release.get(key) for key in ("config", "hooks", "info")} | {"summary": summary}

    def template(self, name: str, chart: str, flags: Flags) -> None:
        """Print a chart's manifests."""
        if flags["dependency_update"] and Path(chart).is_dir():  # Helm would print its progress among the manifests
            statuses = [dependency["status"] for dependency in self.dependency("list", chart, {})]
            if "missing" in statuses:
                self.dependency("update", chart, {"plain_http": flags["plain_http"]})
        self._for_chart(chart, flags).run("template", *command_line(flags, name, chart))

    def show(self, section: str, chart: str, flags: Flags) -> str:
        return self._for_chart(chart, flags).query("show", section, *command_line(flags, chart))

    def lint(self, chart: Path, flags: Flags) -> dict[str, Any]:
        result = self.process.run("lint", *command_line(flags, str(chart)), capture=True, check=False)
        report = reports.lint_report(result.stdout.decode(errors="replace"), strict=flags["strict"])
        if result.returncode and not report["errors"]:
            raise HelmExitError(result.returncode)
        return report

    def dependency(self, action: str, chart: str, flags: Flags) -> list[dict[str, str]]:
        """Run `build`, `update` or `list`. Returns the chart's dependencies."""
        if action != "list":
            self._for_dependencies(chart).run("dependency", action, *command_line(flags, chart), capture=True)
        words = command_line({"max_col_width": UNLIMITED}, chart)
        return reports.dependency_rows(self.process.query("dependency", "list", *words))

    def check_repository(self, entry: Entry) -> None:
        """Download a repository's index into Helm's cache."""
        self._with_repositories([entry]).query("repo", "update")

    def pass_through(self, words: Sequence[str]) -> None:
        """Run a command line as it is, after refreshing the repositories that it uses."""
        searches = list(words[:2]) == ["search", "repo"]
        references = {word.partition("/")[0] for word in words if "/" in word and not os.path.exists(word)}  # noqa: PTH110 - Path.exists raises for a long word
        if names := [entry["name"] for entry in repositories() if searches or entry["name"] in references]:
            try:
                self.process.query("repo", "update", "--", *names)
            except ChartError as error:  # Helm may have a cached index
                print(f"Warning: {error}", file=sys.stderr)
        self.process.run(*words)

    def _json(self, command: str, flags: Flags, *arguments: str) -> Any:
        return json.loads(self.process.query(*command.split(), *command_line(flags | {"output": "json"}, *arguments)))

    def _details(self, keys: Iterable[tuple[str, int | None, str]]) -> list[Release]:
        """Return the summary, without the manifest, for each name, revision and namespace."""
        with ThreadPoolExecutor(PARALLEL_QUERIES) as pool:
            releases = pool.map(lambda key: self.status(*key), keys)
            return [_without_empty(release | {"manifest": ""}) for release in releases]

    def _for_chart(self, chart: str, flags: Flags) -> HelmProcess:
        """Refresh the index of the chart's repository, because `steer package` has never needed `repo update`.

        Helm gets only that repository. It would fail on any other one whose index is not cached.
        """
        if flags["repo"]:
            return self._with_repositories([])
        if "://" not in chart and not is_in_repository(chart):  # a local chart
            return self._for_dependencies(chart) if flags.get("dependency_update") else self.process
        entries = [entry for entry in repositories() if chart.startswith((f"{entry['name']}/", _base_url(entry)))]
        access = {key: flags[name] for key, name in ACCESS_FLAGS.items() if flags[name]}
        process = self._with_repositories([entry | access for entry in entries[:1]])
        if entries and "://" in chart:  # Helm sends stored credentials only to a URL that an index lists in full
            index = {"apiVersion": "v1", "entries": {"chart": [{"name": "chart", "version": "0.0.0", "urls": [chart]}]}}
            return replace(process, indexes={entries[0]["name"]: json.dumps(index)})
        if entries:
            process.query("repo", "update")
        return process

    def _for_dependencies(self, chart: str) -> HelmProcess:
        """Give Helm the repositories of a chart's dependencies. `dependency build` refuses one that was not added."""
        entries: dict[str, Entry] = {}
        for location in (dependency["repository"] for dependency in self.dependency("list", chart, {})):
            alias, url = re.sub(r"^(@|alias:)", "", location), location.rstrip("/") + "/"
            added = [entry for entry in repositories() if alias == entry["name"] or url.startswith(_base_url(entry))]
            entries |= {entry["name"]: entry for entry in added}
            if url.startswith(HTTP) and url not in map(_base_url, added):
                name = f"steer-{hashlib.sha256(url.encode()).hexdigest()}"
                entries[name] = (added[0] if added else {}) | {"name": name, "url": location}
        return self._with_repositories(list(entries.values()))

    def _with_repositories(self, entries: list[Entry]) -> HelmProcess:
        return replace(self.process, repositories=yaml.safe_dump({"repositories": entries}))


def command_line(flags: Mapping[str, Any], *arguments: str) -> Iterator[str]:
    """Yield Helm's flags and arguments. Flags that are not set are left out."""
    for key, value in flags.items():
        flag = f"--{key.replace('_', '-')}"
        if isinstance(value, tuple):
            yield from (f"{flag}={item}" for item in value)
        elif value is True:
            yield flag
        elif value is not False and value not in (None, ""):
            yield f"{flag}={value}"
    yield from ("--", *arguments)


def _base_url(entry: Entry) -> str:
    return entry["url"].rstrip("/") + "/"


def _without_empty(release: Release) -> Release:
    return {key: value for key, value in release.items() if value}
