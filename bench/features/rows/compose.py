"""The commands of `steer compose`, beside Docker Compose on a Docker Engine."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from bench.features import inputs
from bench.features.programs import Program
from bench.features.trial import ROUNDS, Goal, Row, Trial, counts, mentions
from steersman.document import Document
from steersman_lab.drill.applications import BUSYBOX
from tests.e2e.raised import eventually

PS_LIMIT: Final = 1.5  # times the CPU time of `steer get pods`
LOG_LINES: Final = 100
SCRIPT: Final = f"seq -w {LOG_LINES}; echo started; {inputs.WAIT}"


def _running(compose: Program) -> set[str]:
    return set(compose.run("ps", "--services", "--status", "running").split())


def _release(compose: Program, service: str) -> str:
    return compose.run("exec", "-T", service, "sh", "-c", "echo $RELEASE").strip()


class Project:
    """The same Compose file on both systems."""

    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self.names = inputs.names(trial.random, trial.size)
        self._services: dict[str, Document] = {
            name: {
                "image": BUSYBOX,
                "command": ["sh", "-c", SCRIPT],
                "environment": inputs.settings(trial.random),
                "restart": "unless-stopped",
            }
            for name in self.names
        }
        self.set_release("first")
        options = ("--file", trial.directory / "compose.yaml", "--project-name", trial.name)
        trial.namespaces.append(trial.name)
        self.ours = trial.systems.steer.having("compose", *options)
        self.both = (self.ours, trial.systems.docker_compose.having(*options))

    def set_release(self, release: str) -> None:
        """Change a variable of the first service."""
        self._services[self.names[0]]["environment"] |= {"RELEASE": release}
        self._trial.write("compose.yaml", {"services": self._services})

    def change(self, step: str, *arguments: str, outcome: Callable[[Program], bool]) -> None:
        """Time a command once on each system. `outcome` examines that system afterwards."""
        ours, theirs = self.both
        self._trial.time(step, ours, *arguments, check=lambda _: outcome(ours))
        self._trial.time(step, theirs, *arguments, check=lambda _: outcome(theirs))

    def is_running(self, compose: Program) -> bool:
        return _running(compose) == set(self.names)


def _compose(trial: Trial) -> None:
    project = Project(trial)
    project.change("up, new", "up", "--detach", "--wait", outcome=project.is_running)
    _reads(trial, project)
    _releases(trial, project)
    _lifecycle(trial, project)


def _reads(trial: Trial, project: Project) -> None:
    has_all_services = mentions(*project.names)
    first = project.names[0]
    trial.in_turns("version", project.both, "version", check=mentions("Compose"))
    trial.in_turns("config", project.both, "config", check=has_all_services)
    trial.in_turns("ps", project.both, "ps", check=has_all_services)
    trial.in_turns("images", project.both, "images", check=has_all_services)
    trial.in_turns("logs", project.both, "logs", check=counts("| started", trial.size))
    trial.in_turns("exec", project.both, "exec", "-T", first, "sh", "-c", "echo $RELEASE", check=mentions("first"))
    for compose in project.both:
        trial.time("stats", compose, "stats", "--no-stream", check=has_all_services)
    get_pods = replace(trial.systems.steer, name="steer get pods").having("get", "pods", "--namespace", trial.name)
    trial.in_turns("ps, beside get pods", [project.ours.having("ps"), get_pods], check=has_all_services)


def _releases(trial: Trial, project: Project) -> None:
    first = project.names[0]
    containers = {compose.name: compose.run("ps", "--quiet") for compose in project.both}
    for _ in range(ROUNDS):
        project.change(
            "up, unchanged",
            "up",
            "--detach",
            outcome=lambda compose: compose.run("ps", "--quiet") == containers[compose.name],
        )
    project.set_release("second")
    project.change(
        "up, one changed", "up", "--detach", "--wait", outcome=lambda compose: _release(compose, first) == "second"
    )
    trial.in_turns("releases", [project.ours], "releases", check=lambda output: len(output.splitlines()) == 3)
    trial.time("rollback", project.ours, "rollback", check=lambda _: _release(project.ours, first) == "first")


def _lifecycle(trial: Trial, project: Project) -> None:
    def has_started_twice(compose: Program) -> bool:
        return eventually(lambda: compose.run("logs").count("| started") == 2 * trial.size, "all have started again")

    project.change("restart", "restart", outcome=has_started_twice)
    project.change("stop", "stop", outcome=lambda compose: not _running(compose))
    project.change("start", "start", outcome=project.is_running)
    project.change("kill", "kill", outcome=lambda compose: eventually(lambda: not _running(compose), "all have exited"))
    project.change("rm", "rm", "--force", outcome=lambda compose: not compose.run("ps", "--all", "--quiet").strip())
    for compose in project.both:
        compose.run("up", "--detach", "--wait")
    project.change("down", "down", outcome=lambda compose: not compose.run("ps", "--all", "--quiet").strip())


COMPOSE: Final = Row("compose", 2, "services", _compose, [Goal("ps, beside get pods", "cpu_ratio", PS_LIMIT)])
