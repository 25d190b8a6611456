"""Turns parts and suites into steps. A step is one process, and the unit that is queued, recorded and resumed."""

from __future__ import annotations

import os
import random
import shlex
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from pathlib import Path
from typing import Final

from tests.check.linters import LINTERS
from tests.check.markers import on_demand
from tests.check.parts import CORES, LINT, PARTS, WORKERS, part_of
from tests.check.passes import Pass
from tests.check.suites import DEFAULT, SEED, Suite, Variant, is_test_path

LONG_TEST_S: Final = 12 * 3600  # a suite's settings can turn one test into thousands of cases
CORE: Final = 2  # the load of a process that never waits; a process with servers waits about half of its time
# These tests read the changelog, the reference or the source of other tests. They are a step of their own, so that an
# edit there keeps the result of all other unit tests.
DOCUMENT_TESTS: Final = (
    "tests/unit/lab/test_differences.py",
    "tests/unit/check/test_testmap.py",
    "tests/unit/control/api/writes/test_kept_settings.py",
    "tests/unit/control/envtest/test_flags.py",
    "tests/unit/control/insight/health/test_rules.py",
    "tests/unit/node/status/test_fields.py",
    "tests/unit/source/test_advice.py",
    "tests/unit/source/test_contracts.py",
    "tests/unit/test_differential.py",
    "tests/unit/test_differential_nodes.py",
    "tests/unit/test_differential_scheduling.py",
    "tests/unit/test_feature_gates.py",
    "tests/unit/test_one_cluster.py",
    "tests/unit/test_promises.py",
    "tests/unit/test_reference.py",
    "tests/unit/test_surface.py",
    "tests/unit/test_tour.py",
)


class Retry(Enum):
    """What may run once more after a failure."""

    NOTHING = auto()
    TESTS = auto()
    STEP = auto()  # the tests of a suite's module often build on each other


@dataclass(frozen=True, slots=True, eq=False)
class Step:
    """A command, and how to queue it.

    Attributes:
        words: the command, or pytest's arguments if there are `targets`.
        targets: the paths that pytest runs.
        ignored: modules below the targets that do not run.
        workers: the processes of pytest-xdist. They do not change what is tested.
        load: of each process, in halves of a core.
        servers: it runs real servers, so it keeps root's capabilities.
        reads_documents: its result depends on every file, even the changelog.
        after: a step that must pass first. Its own result is not recorded.
    """

    name: str
    words: tuple[str, ...]
    suite: str = DEFAULT
    targets: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    workers: int = 1
    load: int = CORE
    servers: bool = False
    lock: str = ""
    retry: Retry = Retry.NOTHING
    reads_documents: bool = False
    after: Step | None = None
    seed: int | None = None

    @property
    def title(self) -> str:
        if self.suite == DEFAULT:
            return self.name
        return f"{self.suite}: {self.name}"

    @property
    def command(self) -> tuple[str, ...]:
        if not self.targets:
            return self.words
        command = [sys.executable, "-m", "pytest", "-p", "tests.check.outcomes", "--durations=25"]
        command += [*self.targets, *self.words, *(f"--ignore={file}" for file in self.ignored)]
        if self.workers > 1 and self.servers:  # tests/groups.py says which tests stay together, and in which order
            command += [f"-n{self.workers}", "--dist=loadgroup", "--no-loadscope-reorder", "--max-worker-restart=0"]
        elif self.workers > 1:
            command += [f"-n{self.workers}", "--dist=worksteal"]
        return tuple(command)


# The linters and the simulations need only Python, so they run while apt installs the programs for the other tests.
SET_UP: Final = Step("set-up", ("scripts/setup", "--dev"), servers=True)
SHORT_SET_UP: Final = replace(SET_UP, words=("scripts/setup", "--check"))  # without the tools of suites and slow tests


def default_steps(selection: Mapping[str, Sequence[str]], *, skip_slow: bool, set_up: bool = False) -> list[Step]:
    """Return the steps for the targets of each part. With `set_up`, they include the installation of Debian's packages."""
    options = ("--skip-slow",) if skip_slow else ()
    steps = []
    if LINT in selection:
        steps += [Step(name, command, reads_documents=name == "site") for name, command in LINTERS.items()]
    if "sim" in selection:
        steps.append(_tests("sim", selection["sim"], options))
    later = []
    if "unit" in selection:
        later += _unit_steps(selection["unit"], options)
    # The labs come first, because the many small groups of the integration tests leave no core idle at the end.
    if labs := [target for name in selection if name != LINT and PARTS[name].labs for target in selection[name]]:
        later.append(_shared_queue(_tests("labs", labs, options)))
    if "integration" in selection:
        later.append(_shared_queue(_tests("integration", selection["integration"], options)))
    if not set_up:
        return steps + later
    names_a_module = any(".py" in target for targets in selection.values() for target in targets)
    installation = SHORT_SET_UP if skip_slow and not names_a_module else SET_UP
    return steps + [replace(step, after=installation) for step in later]


def _unit_steps(targets: Sequence[str], options: tuple[str, ...]) -> list[Step]:
    step = _tests("unit", targets, options)
    if "tests/unit" not in targets:
        paths = tuple(target.split("::")[0] for target in targets)
        return [replace(step, reads_documents=any(test.startswith(paths) for test in DOCUMENT_TESTS))]
    workers = max(2, CORES // 2)  # this step ends last, and one process would leave a core idle
    return [
        replace(_tests("documents", DOCUMENT_TESTS, options), reads_documents=True),
        replace(step, targets=("tests/unit",), ignored=(*step.ignored, *DOCUMENT_TESTS), workers=workers),
    ]


def _tests(name: str, targets: Sequence[str], options: Sequence[str]) -> Step:
    """Return a step for one pytest process. pytest still runs an ignored module that is a target."""
    part = part_of(targets[0])
    step = Step(name, (*options, *(part.options if part else ())), targets=tuple(targets), ignored=tuple(on_demand()))
    if targets[0].startswith("examples/"):  # these import their neighbours, as a user's tests do
        return replace(step, words=(*step.words, "--import-mode=prepend"))
    return replace(step, servers=True, load=1) if part and part.machine else step


def _shared_queue(step: Step) -> Step:
    """Spread tests that are independent of each other over workers. Only kubectl's modules are split."""
    modules = {target.split("::")[0] for target in step.targets}
    can_split = any(not module.endswith(".py") or module.startswith("tests/peers/kubectl") for module in modules)
    return replace(step, workers=WORKERS if can_split else min(WORKERS, len(modules)), retry=Retry.TESTS)


def suite_steps(suite: Suite, seed: int) -> list[Step]:
    if suite.name == DEFAULT:
        return default_steps({LINT: ()} | {name: [part.directory] for name, part in PARTS.items()}, skip_slow=True)
    return [step for variant in suite.all_variants() for step in _variant_steps(suite, variant, seed)]


def _variant_steps(suite: Suite, variant: Variant, seed: int) -> list[Step]:
    environment = {"STEERSMAN_OFFLINE": "1"}
    for name, value in variant.settings.items():
        environment[f"STEERSMAN_{name}"] = os.environ.get(f"STEERSMAN_{name}", value.replace(SEED, str(seed)))
    if variant.settings:
        environment["PYTEST_TIMEOUT"] = str(LONG_TEST_S)
    installation = None
    if variant.tool:
        python, requirement = variant.tool
        directory = f".tools/suites/{suite.name}-{variant.name}"
        script = (
            f"{python} -m venv --clear --without-pip {directory} && pip --python {directory} install '{requirement}'"
        )
        installation = Step(f"install {requirement}", ("bash", "-c", script), suite.name)
        environment["PATH"] = f"{Path.cwd()}/{directory}/bin"
    steps = []
    for text in variant.steps:
        step = _suite_step(suite, text.replace(SEED, str(seed)))
        step = replace(step, suite=suite.name, environment=environment, lock=suite.lock, after=installation)
        if variant.name:
            step = replace(step, name=f"{step.name} ({variant.name})")
        if suite.is_soak or not suite.may_retry:
            step = replace(step, retry=Retry.NOTHING)
        steps.append(replace(step, seed=seed) if suite.is_seeded else step)
    return steps


def _suite_step(suite: Suite, text: str) -> Step:
    if is_test_path(text):
        words = shlex.split(text)
        targets = [word for word in words if is_test_path(word)]
        step = _tests(text, targets, [word for word in words if word not in targets])
        part = part_of(targets[0])
        if step.servers and part and targets[0] == part.directory:
            return _shared_queue(step)
        if text.startswith("tests/") and not part:  # no part says what they need
            step = replace(step, servers="root" in suite.needs)
    else:
        step = Step(text, ("bash", "-c", text), servers="root" in suite.needs)
    if not step.servers:
        return step
    return replace(step, load=CORE if suite.whole_core else 1, retry=Retry.STEP)


def soak_steps(suites: Sequence[Suite], seed: int, rounds: int, passes: Mapping[str, Pass]) -> list[Step]:
    """Return all suites, beginning with those whose last pass is oldest, and then further rounds of the seeded ones."""
    draw = random.Random(seed)
    never_passed = [suite for suite in suites if suite.name not in passes]
    # The order of these is random, so that short soaks do not all end before the same suites.
    random.Random(seed).shuffle(never_passed)
    passed = sorted((suite for suite in suites if suite.name in passes), key=lambda suite: passes[suite.name].time)
    ordered = [*never_passed, *passed]
    seeded = [suite for suite in ordered if suite.is_seeded]
    steps = [step for suite in ordered for step in suite_steps(suite, seed)]
    for _ in range(rounds - 1):
        next_seed = new_seed(draw)
        steps += [step for suite in seeded for step in suite_steps(suite, next_seed)]
    return steps


def new_seed(draw: random.Random) -> int:
    return draw.randrange(10**9)
