"""Lints every shell script with ShellCheck, and every JavaScript file with `deno lint`."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.check.machine import ROOT, source_files

SHEBANG = re.compile(rb"#!.*\b(ba|da)?sh\b")
NOT_OURS = (
    "control/steersman_control/ui/vendor/",
    "tests/e2e/images/dockerfiles/",
)  # libraries, and sample files that are not programs
# Deno knows only the globals that it shares with browsers, and has no setting for more.
BROWSER_GLOBALS = ("document", "history", "innerHeight", "innerWidth", "ResizeObserver")


def shell(files: list[str]) -> str:
    """Return ShellCheck's warnings and errors. A script without a shebang is read by bash."""
    program = shutil.which("shellcheck") or shutil.which(ROOT / ".tools/shellcheck/usr/bin/shellcheck")
    if not program:
        return "shellcheck is not installed: get it from your system's package manager\n"
    scripts = [file for file in files if file.endswith((".sh", ".bash")) or _has_shebang(file)]
    command = [str(program), "--external-sources", "--severity=warning", "--exclude=SC2148", "--format=gcc", *scripts]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    return f"{result.stdout}{result.stderr}shellcheck exited with {result.returncode}\n" if result.returncode else ""


def _has_shebang(file: str) -> bool:
    with Path(file).open("rb") as stream:
        return bool(SHEBANG.match(stream.readline(100)))


def javascript(files: list[str]) -> str:
    """Return the violations of Deno's recommended rules, and the names that are not defined."""
    # The dashboard handles terminal escape codes, and passes async callbacks that have nothing to await.
    rules = ["--rules-include=no-undef", "--rules-exclude=no-control-regex,require-await"]
    modules = [file for file in files if file.endswith((".js", ".mjs", ".cjs"))]
    command = [str(Path(sys.executable).with_name("deno")), "lint", "--no-config", "--json", *rules, *modules]
    result = subprocess.run(
        command, env=os.environ | {"DENO_NO_UPDATE_CHECK": "1"}, stdout=subprocess.PIPE, check=False
    )
    if not result.stdout:
        return f"deno lint exited with {result.returncode}\n"
    report = json.loads(result.stdout)
    lines = [f"{error['file_path']}: {error['message']}\n" for error in report["errors"]]
    for problem in report["diagnostics"]:
        if problem["message"].removesuffix(" is not defined") not in BROWSER_GLOBALS:
            place = f"{problem['filename'].removeprefix('file://')}:{problem['range']['start']['line']}"
            lines.append(f"{place}: {problem['message']} [{problem['code']}]\n")
    return "".join(lines)


if __name__ == "__main__":
    ours = [file for file in source_files() if not file.startswith(NOT_OURS) and not Path(file).is_symlink()]
    sys.exit(shell(ours) + javascript(ours) or 0)
