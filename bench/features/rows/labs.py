"""Starts and deletes a second lab."""

from __future__ import annotations

from functools import partial
from typing import Final

from bench.features.programs import Program
from bench.features.systems import lab_cpu_s
from bench.features.trial import Row, Trial, counts, mentions
from bench.harness import STEER
from steersman_lab import cluster
from steersman_lab.topology import Topology


def _lab(trial: Trial) -> None:
    name = f"{trial.systems.topology.name}2"
    settings = {
        "STEERSMAN_CONFIG": str(trial.directory / "steer.yaml"),
        "KUBECONFIG": str(trial.write("kubeconfig", {})),
    }
    steer = Program("steer", (STEER,), settings, partial(lab_cpu_s, Topology(name)))
    are_ready = counts(" Ready ", trial.size)
    up = ("lab", "up", "--offline", "--name", name, "--control", "1", "--nodes", str(trial.size))
    try:
        trial.time("up", steer, *up, check=lambda _: are_ready(steer.run("get", "nodes")))
        trial.in_turns("status", [steer], "lab", "status", "--name", name, check=mentions(f"node-{trial.size}"))
        without_servers = Program("steer", (STEER,), settings)  # their clock is deleted with them
        trial.time(
            "down", without_servers, "lab", "down", "--name", name, "--yes", check=lambda _: name not in cluster.names()
        )
    finally:
        cluster.down(name, lambda _: None)


LAB: Final = Row("lab", 1, "nodes", _lab)
