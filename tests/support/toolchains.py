"""Builds and lints test programs in other languages. A build returns the command that runs the program.

Each function takes the program's directory. Builds download packages, so call them before entering a closed network.
Their outputs are git-ignored, and are reused until a source file changes. A module that calls them needs the marker
`needs` with go, maven, node or cargo.
"""

from __future__ import annotations

import hashlib
import subprocess
from pathlib import Path

from tests.check.machine import ROOT, source_files

OUTPUT = ROOT / "build/programs"
CARGO_OPTIONS = ("--quiet", "--locked", f"--target-dir={OUTPUT}/cargo")
BUILD_CLASSPATH = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath"
# Short-lived programs start faster without the optimizing compiler and the collector's threads.
JAVA = ("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def build_go(directory: Path) -> list[str]:
    program = OUTPUT / "-".join(directory.relative_to(ROOT).parts)
    _run(directory, "go", "build", "-o", str(program), ".")
    return [str(program)]


def lint_go(directory: Path) -> None:
    differences = _run(directory, "gofmt", "-d", ".")
    assert not differences, f"run gofmt -w {directory}:\n{differences}"
    _run(directory, "go", "vet", "./...")


def build_maven(directory: Path, main_class: str, *other_sources: str) -> list[str]:
    """The linter is javac itself: pass it -Xlint and -Werror in the pom.xml. `other_sources` are relative to the root."""
    target = directory / "target"
    classpath = target / "classpath"
    command = ("mvn", "--batch-mode", "--quiet", "compile", BUILD_CLASSPATH, f"-Dmdep.outputFile={classpath}")
    _run_if_changed(directory, target / "sources.sha256", *command, other_sources=other_sources)
    return [*JAVA, "-cp", f"{target}/classes:{classpath.read_text()}", main_class]


def build_npm(directory: Path, script: str) -> list[str]:
    """`./check lint` lints all JavaScript."""
    command = ("npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts")
    _run_if_changed(directory, directory / "node_modules/.sources.sha256", *command)
    return ["node", str(directory / script)]


def build_cargo(directory: Path, program: str) -> list[str]:
    _run(directory, "cargo", "build", *CARGO_OPTIONS)
    return [str(OUTPUT / "cargo/debug" / program)]


def lint_cargo(directory: Path) -> None:
    """Cargo.toml must deny warnings. `cargo clippy` would compile all dependencies again, so clippy runs in a build."""
    _run(directory, "cargo", "fmt", "--check")
    _run(directory, "cargo", "build", *CARGO_OPTIONS, "--config", "build.rustc-workspace-wrapper='clippy-driver'")


def _run_if_changed(directory: Path, stamp: Path, *command: str, other_sources: tuple[str, ...] = ()) -> None:
    """Run a build tool that is slow even when it has nothing to do."""
    digest = hashlib.sha256()
    for file in source_files(str(directory.relative_to(ROOT)), *other_sources):
        digest.update(file.encode() + (ROOT / file).read_bytes())
    if stamp.exists() and stamp.read_text() == digest.hexdigest():
        return
    stamp.unlink(missing_ok=True)
    _run(directory, *command)
    stamp.write_text(digest.hexdigest())


def _run(directory: Path, *command: str) -> str:
    result = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{' '.join(command)} failed in {directory}:\n{result.stdout}{result.stderr}"
    return result.stdout
