"""Gets a chart from its source, and prepares it as `helm` does before it installs or renders the chart."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from steersman_cli.packages.charts import ChartError, Values, chart_name
from steersman_cli.packages.helm import ACCESS_FLAGS
from steersman_cli.packages.library import _integers, _library
from steersman_cli.packages.repositories import repositories
from steersman_common.text.shell import shell_command

# The keys of an entry in repositories.yaml, and the library's names for them.
REPOSITORY_KEYS = ACCESS_FLAGS | {"pass_credentials_all": "pass_credentials_all"}


@dataclass(frozen=True, slots=True)
class Source:
    """A chart as the command line names it.

    Attributes:
        access: the credentials and TLS settings for its repository, by the library's names.
        keyring: the public keys that the chart's signature must match. None skips the verification.
    """

    chart: str
    repo: str
    version: str
    access: Mapping[str, Any]
    keyring: str | None = None


@contextmanager
def fetched(source: Source) -> Iterator[Path]:
    """The chart's directory or archive on this machine. Raises ChartError."""
    name = chart_name(source.chart, source.repo)
    remote = name.repository or name.reference.startswith(("oci://", "http://", "https://"))
    with _library.errors() as library, tempfile.TemporaryDirectory(prefix="steer-package-") as directory:
        if not remote:
            if not Path(name.reference).exists():
                raise ChartError(f'path "{name.reference}" not found')
            if source.keyring is not None:
                library.verify(name.reference, source.keyring)
            yield Path(name.reference)
            return
        access = {
            **({} if source.repo else _stored_access(source.chart)),
            **{key: value for key, value in source.access.items() if value},
        }
        if name.reference.startswith("oci://") and any(
            map(access.get, ("ca_file", "cert_file", "insecure_skip_tls_verify"))
        ):
            raise ChartError(
                "Helm's library has no TLS options for OCI registries: set SSL_CERT_FILE to the registry's CA, or "
                "download the chart with `helm pull`"
            )
        options = {"dest_dir": directory, "repo_url": name.repository, "version": source.version, **access}
        if source.keyring is not None:
            options |= {"verify": True, "keyring": source.keyring}
        login = {key: access.get(key) for key in ("username", "password", "plain_http")}
        client = _library.call("helm_registry_client_new", options=login, returns="handle")
        _library.call("helm_pull", client, name.reference, options=options)
        yield next(path for path in Path(directory).iterdir() if path.suffix != ".prov")


def _stored_access(chart: str) -> dict[str, Any]:
    """The credentials and TLS settings that `repo add` stored for the chart's repository."""
    for entry in repositories():
        if chart.startswith((f"{entry['name']}/", entry["url"].rstrip("/") + "/")):
            return {option: entry[key] for key, option in REPOSITORY_KEYS.items() if entry.get(key)}
    return {}


def download_dependencies(chart: Path, action: str, *, plain_http: bool = False) -> None:
    """Run `helm dependency build` or `update`. Raises ChartError."""
    with _library.errors() as library:
        locations = {entry["repository"] for entry in library.dependency_list(chart)}
    if aliases := sorted(location for location in locations if location.startswith(("@", "alias:"))):
        raise ChartError(
            f"{chart / 'Chart.yaml'} names a repository as {aliases[0]}, which Helm's library cannot resolve: write "
            f"the repository's URL, or run `helm dependency {action}`"
        )
    # The library sends the same credentials to every repository, so they are safe to use only if there is one.
    urls = [location for location in locations if location.startswith(("http://", "https://"))]
    access = _stored_access(f"{urls[0]}/") if len(urls) == 1 else {}
    access.pop("pass_credentials_all", None)
    _library.call(
        f"helm_dependency_{action}", str(chart), options={**access, "plain_http": plain_http}, returns="status"
    )


def check_installable(chart: Path, *, update_dependencies: bool) -> list[str]:
    """Refuse a library chart, and a chart with missing dependencies. Returns warnings. Raises ChartError."""
    with _library.errors() as library:
        with library.Chart.load(chart) as loaded:
            metadata = loaded.metadata
            present = {dependency["name"] for dependency in loaded.dependencies}
        if metadata.get("type") == "library":
            raise ChartError("library charts are not installable")
        missing = [entry["name"] for entry in metadata.get("dependencies") or () if entry["name"] not in present]
        if missing and not update_dependencies:
            raise ChartError(
                f"found in Chart.yaml, but missing in charts/ directory: {', '.join(missing)}. Run "
                f"`{shell_command('steer package dependency build {}', chart)}`, or add --dependency-update"
            )
        if missing:
            download_dependencies(chart, "update")
    return ["this chart is deprecated"] if metadata.get("deprecated") else []


@contextmanager
def staged(chart: Path, values: Values, *, without_schemas: bool = False) -> Iterator[Path]:
    """The chart to give to the library: the original, or a copy with the changes that `values` need."""
    template = _integers.restoring_template(values)
    if not template and not without_schemas:
        yield chart
        return
    with _library.errors() as library, tempfile.TemporaryDirectory(prefix="steer-package-") as directory:
        if chart.is_dir():
            with library.Chart.load(chart) as loaded:  # Helm selects the files, by .helmignore
                chart = Path(loaded.save(directory))
        copy = _unpacked(library, chart, Path(directory, "chart"))
        if without_schemas:
            _remove_schemas(library, copy)
        (copy / ".helmignore").unlink(missing_ok=True)  # it was already applied, and could exclude the new template
        (copy / _integers.TEMPLATE_PATH).parent.mkdir(parents=True, exist_ok=True)
        (copy / _integers.TEMPLATE_PATH).write_text(template, encoding="utf-8")
        yield copy


def _unpacked(library: Any, archive: Path, directory: Path) -> Path:
    directory.mkdir()
    library.expand(directory, archive)
    return next(directory.iterdir())


def _remove_schemas(library: Any, chart: Path) -> None:
    (chart / "values.schema.json").unlink(missing_ok=True)
    for archive in list(chart.glob("charts/*.tgz")):
        unpacking = chart / "unpacking"
        shutil.move(_unpacked(library, archive, unpacking), archive.with_suffix(""))
        unpacking.rmdir()
        archive.unlink()
    for subchart in chart.glob("charts/*/"):
        _remove_schemas(library, subchart)
