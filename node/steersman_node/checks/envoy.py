"""Checks that the bundled Envoy can run on this kernel."""

from __future__ import annotations

from typing import Final

from steersman_common.checks.findings import Finding, warning
from steersman_node.envoy import program

CHECK: Final = "kernel"


def check() -> list[Finding]:
    try:
        if program.reduced_address_bits():
            program.bundled_envoy()
    except program.UnsupportedKernelError as error:
        return [warning(CHECK, error.problem, program.KERNEL_FIX)]
    except OSError as error:
        return [warning(CHECK, f"cannot check whether Envoy runs on this kernel: {error}", "reinstall Steersman")]
    return []
