"""Parses the text of `helm lint` and `helm dependency list`, which have no JSON output."""

from __future__ import annotations

import re
from typing import Any, Final

SEVERITIES: Final = ("UNKNOWN", "INFO", "WARNING", "ERROR")
DEPENDENCY_COLUMNS: Final = ("name", "version", "repository", "status")
_MESSAGE_START: Final = re.compile(rf"^\[({'|'.join(SEVERITIES)})\] (.*?): ", re.MULTILINE)


def lint_report(output: str, *, strict: bool) -> dict[str, Any]:
    """Return the messages of all charts. `errors` has the texts of those that make the check fail."""
    report: dict[str, Any] = {"total_charts_linted": 0, "messages": [], "errors": []}
    output = re.sub(r"^\d+ chart\(s\) linted.*", "", output, flags=re.MULTILINE)
    for section in re.split(r"^==> Linting ", output, flags=re.MULTILINE)[1:]:
        chart, _, section = section.partition("\n")
        if section.startswith("Error "):  # the chart could not be opened
            report["errors"].append(section.removeprefix("Error ").strip())
            continue
        report["total_charts_linted"] += 1
        parts = _MESSAGE_START.split(section)
        for severity, path, text in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
            report["messages"].append(
                {"severity": SEVERITIES.index(severity), "path": path, "error": text.strip(), "chart": chart}
            )
            if severity == "ERROR" or (strict and severity == "WARNING"):
                report["errors"].append(text.strip())
    return report


def dependency_rows(output: str) -> list[dict[str, str]]:
    """Return the rows of the table, without its header."""
    rows = [line.split("\t") for line in output.splitlines() if line.count("\t") == len(DEPENDENCY_COLUMNS) - 1]
    return [dict(zip(DEPENDENCY_COLUMNS, map(str.strip, row), strict=True)) for row in rows[1:]]
