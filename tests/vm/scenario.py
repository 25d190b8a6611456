"""Loads a scenario, which is a module in `scenarios/` with a `MACHINE` and the `STEPS` to run on it."""

from __future__ import annotations

import time
from collections.abc import Callable
from importlib import import_module
from pathlib import Path

from tests.vm.arm64.cluster import MixedCluster
from tests.vm.guest import Guest
from tests.vm.workstation import Workstation

NAMES = sorted(path.stem for path in Path(__file__).with_name("scenarios").glob("*.py"))
Driver = Guest | MixedCluster | Workstation
Step = Callable[[Driver], None]


def needs_of(name: str) -> tuple[str, ...]:
    return ("qemu-arm64", "history") if name == "arm64" else ("qemu",)


class Scenario:
    """A scenario and its guest, which may still run from an earlier process. The first step boots a new guest."""

    def __init__(self, name: str) -> None:
        module = import_module(f"tests.vm.scenarios.{name}")

        def boot(guest: Driver) -> None:
            """A fresh guest boots."""
            guest.create(module.MACHINE)

        self.guest: Driver = getattr(module, "DRIVER", Guest)()
        self.steps: tuple[Step, ...] = (boot, *module.STEPS)

    def run(self, step: Step) -> None:
        print(f"\n==> {step.__name__}: {step.__doc__}", flush=True)
        started = time.monotonic()
        step(self.guest)
        print(f"==> {step.__name__} passed in {time.monotonic() - started:.0f} s", flush=True)
