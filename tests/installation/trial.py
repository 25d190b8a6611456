"""Installs a copy of the checkout, and tries the installation in a lab."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.check.machine import ROOT
from tests.support.claims import Claim, own_name
from tests.support.ports import free_ports

# Many container images set the first variable. The second makes uv trust the system's CAs, as pip does.
ENVIRONMENT = os.environ | {"PYTHONDONTWRITEBYTECODE": "1", "UV_SYSTEM_CERTS": "1"}


def run(*command: str | Path, cwd: Path = Path("/"), **variables: str) -> str:
    """Return the output of a command, which must succeed."""
    done = subprocess.run(command, cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    assert done.returncode == 0, f"{' '.join(map(str, command))}: exit code {done.returncode}\n{output[-5000:]}"
    return output


def copy_checkout(target: Path) -> Path:
    """Copy the sources and their symbolic links, without generated files."""
    listing = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT)
    for name in os.fsdecode(listing).split("\0")[:-1]:
        if os.path.lexists(ROOT / name):
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name, follow_symlinks=False)
    return target


def commit_all(repository: Path) -> None:
    run("git", "add", "--all", cwd=repository)
    run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-qm", "All", cwd=repository)


def uncompiled_modules(environment: Path) -> list[str]:
    """The source files outside the standard library that `steer` compiles when it starts, for lack of bytecode."""
    programs = environment / "bin"
    files = []
    for words in (["--help"], ["completion", "bash"], ["version", "--client"]):
        for line in run(programs / "python", "-v", programs / "steer", *words).splitlines():
            file = line.removeprefix("# code object from ")
            if file.startswith(str(environment.parent)) and file.endswith(".py"):
                files.append(file)
    return files


@contextmanager
def own_lab(environment: Path, config: Path, *options: str) -> Iterator[str]:
    """Start a small offline lab with an environment's `steer`, and yield its name."""
    steer = environment / "bin/steer"
    name = own_name("v")
    claim = Claim(name)
    grpc_port, rest_port = free_ports(2)
    options += ("--control=1", "--nodes=1", "--offline", f"--grpc-port={grpc_port}", f"--rest-port={rest_port}")
    try:
        run(steer, "lab", "up", "--name", name, *options, STEERSMAN_CONFIG=str(config))
        yield name
    finally:
        run(steer, "lab", "down", "--name", name, STEERSMAN_CONFIG=str(config))
        claim.release()


def guestbook_page(environment: Path, config: Path, *lab_options: str) -> str:
    """Start a lab, sign the guestbook through an Ingress, and return the page."""

    def steer(*words: str | Path) -> str:
        return run(environment / "bin/steer", *words, STEERSMAN_CONFIG=str(config))

    with own_lab(environment, config, *lab_options) as name:
        steer("apply", "-f", Path(steer("lab", "examples").strip(), "guestbook"))
        for deployment in ("deploy/store", "deploy/frontend"):
            steer("rollout", "status", deployment, "--timeout=5m")
            steer("describe", deployment)
            steer("logs", deployment)
            steer("exec", deployment, "--", "hostname")
        steer("create", "ingress", "guestbook", "--rule=/*=frontend:80")
        curl = ("curl", "-fsS", "--retry", "60", "--retry-delay", "1", "--retry-all-errors")
        return steer("lab", "exec", "--name", name, "node-1", "--", *curl, "http://127.0.0.1/?entry=installed")
