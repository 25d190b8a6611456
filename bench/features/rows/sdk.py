"""Whole programs that use the SDK, beside the same programs with lightkube."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from bench.features import inputs
from bench.features.trial import Row, Trial, mentions

PROGRAM: Final = Path(__file__).parents[1] / "sdk_program.py"


def _sdk(trial: Trial) -> None:
    names = inputs.names(trial.random, trial.size)
    manifest = trial.write("deployments.yaml", *(inputs.deployment(trial.random, name) for name in names))
    namespaces = {library: trial.namespace(library) for library in ("steersman", "lightkube")}
    for task in ("apply", "list", "get", "watch"):
        for library, namespace in namespaces.items():
            program = trial.systems.on_lab(library, sys.executable, "-P", str(PROGRAM), library)
            trial.time(task, program, task, namespace, manifest, check=mentions(*names))


SDK: Final = Row("sdk", 30, "Deployments", _sdk)
