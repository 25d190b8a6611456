"""Finds the reasons why a Dockerfile cannot be built for another CPU on this machine."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from steersman_cli.images.dockerfile.files import Context
from steersman_cli.images.dockerfile.parser import Stage
from steersman_cli.images.dockerfile.variables import Evaluator, expand
from steersman_common.images.platforms import Platform

EMULATORS: Final = Path("/proc/sys/fs/binfmt_misc")
ELF_MAGIC: Final = b"\x7fELF"
ELF_MACHINE: Final = slice(18, 20)  # the field e_machine
ELF_ARCHITECTURES: Final = {3: "386", 40: "arm", 62: "amd64", 183: "arm64"}


def has_emulator() -> bool:
    """Whether a builder can run programs for other CPUs. On other systems than Linux, Docker brings an emulator."""
    return sys.platform != "linux" or any(EMULATORS.glob("qemu-*"))


def emulator_need(evaluator: Evaluator, stages: Sequence[Stage]) -> str:
    """Say which RUN needs an emulator, or return "". Raises ValueError."""
    for stage in stages:
        runs = [instruction for instruction in stage.instructions if instruction.keyword == "RUN"]
        if runs and (platform := evaluator.platform(stage)) not in Platform.local().runs():
            return (
                f"the RUN in line {runs[0].lines.start + 1} needs an emulator for {platform}: start its stage with FROM "
                "--platform=$BUILDPLATFORM, or state the platform on a machine with Docker Desktop or qemu-user-static"
            )
    return ""


def copied_program(evaluator: Evaluator, stages: Sequence[Stage], context: Context) -> str:
    """Name a copied program for another CPU, or return "" if one is also for the target. Raises OSError, ValueError."""
    runnable = {platform.architecture for platform in evaluator.target.runs()}
    problem = ""
    for stage in stages:
        if evaluator.platform(stage) != evaluator.target:
            continue
        for path in _copied_files(evaluator, stage, context):
            architecture = _architecture_of(context.root / path)
            if architecture in runnable:
                return ""
            if architecture and not problem:
                problem = f"the Dockerfile copies {path}, which is compiled for {architecture}"
    return problem


def _copied_files(evaluator: Evaluator, stage: Stage, context: Context) -> Iterator[Path]:
    for instruction in stage.instructions:
        if instruction.keyword in ("ADD", "COPY") and not instruction.flag_values("--from"):
            for source in instruction.words[:-1]:
                yield from context.regular_files(expand(source, evaluator.lookup(stage, instruction)))


def _architecture_of(path: Path) -> str:
    """Return the architecture of a program or a library, and "" for any other file."""
    with path.open("rb") as file:
        header = file.read(ELF_MACHINE.stop)
    if not header.startswith(ELF_MAGIC):
        return ""
    return ELF_ARCHITECTURES.get(int.from_bytes(header[ELF_MACHINE], "little"), "")
