"""Resolves chart references."""

from __future__ import annotations

from pathlib import Path

from steersman_cli.packages.repositories import repositories


class ChartError(Exception):
    """The chart or its values cannot be loaded; the message says why and what to do."""


def is_in_repository(chart: str) -> bool:
    """Return whether a reference is REPOSITORY/CHART, and not a directory, an archive or a URL. Raises ChartError."""
    if chart.startswith(("oci://", "http://", "https://", "/", "./", "../")) or Path(chart).exists():
        return False
    name, slash, _ = chart.partition("/")
    known = [entry["name"] for entry in repositories()]
    if slash and name in known:
        return True
    names = ", ".join(known) or "none"
    raise ChartError(
        f"chart {chart} not found: specify a directory, an archive, an oci:// URL or REPOSITORY/CHART "
        f"(repositories added with `steer package repo add`: {names})"
    )
