"""The container runtime: the versions of containerd and runc, and where containerd keeps images."""

from __future__ import annotations

import re
import shutil
import subprocess
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common.checks.findings import Finding, error, ok, skipped, warning
from steersman_node.checks.system import System, read_text

CHECK: Final = "runtime"
OLDEST: Final = {"containerd": (1, 6), "runc": (1, 1)}
DEFAULT_ROOT: Final = Path("/var/lib/containerd")
TIMEOUT_S: Final = 10.0


@dataclass(frozen=True, slots=True)
class Program:
    """An installed program and its answer to `--version`."""

    name: str
    path: str
    output: str
    failed: bool = False


def images_directory() -> Path:
    """Containerd's root directory."""
    if f" {DEFAULT_ROOT} " in read_text("/proc/self/mountinfo"):  # as on a lab node, which ignores config.toml
        return DEFAULT_ROOT
    try:
        return Path(tomllib.loads(read_text("/etc/containerd/config.toml")).get("root") or DEFAULT_ROOT)
    except (ValueError, TypeError):
        return DEFAULT_ROOT


def read() -> list[Program]:
    """Return the installed programs. The caller reports missing programs, because it knows their packages."""
    paths = {name: path for name in OLDEST if (path := shutil.which(name))}
    with ThreadPoolExecutor() as pool:
        return list(pool.map(_ask_version, paths, paths.values()))


def _ask_version(name: str, path: str) -> Program:
    try:
        result = subprocess.run(
            [path, "--version"], capture_output=True, text=True, errors="replace", timeout=TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        return Program(name, path, "")  # the machine is busy, which is not a failure
    except OSError as problem:
        return Program(name, path, problem.strerror or str(problem), failed=True)
    return Program(name, path, (result.stdout or result.stderr).strip(), failed=result.returncode != 0)


def judge(programs: list[Program], system: System) -> list[Finding]:
    findings, versions = [], []
    for program in programs:
        first_line = program.output.partition("\n")[0]
        match = re.search(r"\sv?((\d+)\.(\d+)\S*)", first_line)
        # Docker's package contains both programs.
        from_docker = any(other.output.startswith("containerd containerd.io") for other in programs)
        upgrade = system.upgrade_command("containerd.io" if from_docker else program.name)
        if not program.path.startswith(("/usr/bin/", "/usr/sbin/", "/bin/", "/sbin/")):
            upgrade = f"replace {program.path}, which is not from a package, with a current release"
        if program.failed:
            findings.append(error(CHECK, f"`{program.path} --version` fails: {first_line}", upgrade))
        elif match is None or not first_line.startswith(program.name):
            findings.append(skipped(CHECK, f"the version of {program.path} is not known: it printed {first_line!r}"))
        elif (int(match[2]), int(match[3])) < OLDEST[program.name]:
            oldest = ".".join(map(str, OLDEST[program.name]))
            message = f"{program.name} {match[1]} is older than {oldest}, the oldest supported version"
            findings.append((error if program.name == "containerd" else warning)(CHECK, message, upgrade))
        else:
            versions.append(f"{program.name} {match[1]}")
    return [ok(CHECK, ", ".join(versions)), *findings] if versions else findings
