"""The code that decides, and the tests that may catch its mutants. Both are given as patterns below the clone's root."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from typing import Final

from tests.check.machine import ROOT


@dataclass(frozen=True, slots=True)
class Area:
    """Source files that are scored together. Their `unit_tests` run first."""

    name: str
    sources: tuple[str, ...]
    unit_tests: tuple[str, ...]

    def files(self) -> list[str]:
        return _matching(self.sources)


_UNIT = "tests/unit/control"
_RAFT = ("barriers", "core", "log", "membership", "node", "proposals", "quorum", "reads", "snapshots", "tracker", "wal")

AREAS: Final = (
    Area("authorization", ("control/steersman_control/api/authorization/*.py",), (f"{_UNIT}/api/authorization",)),
    Area("admission", ("control/steersman_control/admission/**/*.py",), (f"{_UNIT}/admission",)),
    Area(
        "field ownership",
        (
            "control/steersman_control/registry/managedfields/*.py",
            "control/steersman_control/api/writes/apply.py",
            "control/steersman_control/api/writes/managed_fields.py",
        ),
        (f"{_UNIT}/registry/managedfields", f"{_UNIT}/api/writes"),
    ),
    Area(
        "volumes and trash",
        (
            "common/steersman_common/volumes/lineage.py",
            "common/steersman_common/volumes/trash.py",
            "common/steersman_common/volumes/copies.py",
            "common/steersman_common/volumes/data.py",
            "control/steersman_control/controllers/storage/reclaiming.py",
            "control/steersman_control/controllers/storage/trash.py",
            "node/steersman_node/volumes/records/lineage.py",
            "node/steersman_node/volumes/records/replaced.py",
            "node/steersman_node/volumes/*/trash*.py",
        ),
        (
            "tests/unit/common/volumes/test_lineage.py",
            "tests/unit/common/volumes/test_copies.py",
            "tests/unit/common/volumes/test_data.py",
            f"{_UNIT}/controllers/storage",
            "tests/unit/node/volumes",
        ),
    ),
    Area(
        "Raft", tuple(f"control/steersman_control/raft/{name}.py" for name in _RAFT), (f"{_UNIT}/raft",)
    ),  # without its transport
    Area("scheduler", ("control/steersman_control/scheduler/**/*.py",), (f"{_UNIT}/scheduler",)),
    Area(
        "workload controllers",
        ("control/steersman_control/controllers/workloads/*.py",),
        (f"{_UNIT}/controllers/workloads",),
    ),
)

# A test here must run the code in its own process, because no other process has the mutant.
OTHER_TESTS: Final = (
    f"{_UNIT}/api/authentication/test_impersonation.py",
    f"{_UNIT}/api/test_handlers.py",
    f"{_UNIT}/api/test_unchanged_updates.py",
    f"{_UNIT}/api/webhooks/test_admission.py",
    f"{_UNIT}/insight/why/observe/storage/test_copies.py",
    f"{_UNIT}/sessions/test_localvolumes.py",
    "tests/unit/storage/volumes/test_volumes.py",
    "tests/unit/test_configuration_files.py",
    "tests/sim/controllers",
    "tests/sim/raft",
    "tests/sim/simulation/test_schedulers.py",
    "tests/integration/conformance/test_apply.py",
    "tests/integration/conformance/test_binding.py",
    "tests/integration/conformance/test_preemption.py",
    "tests/integration/conformance/test_quotas.py",
    "tests/integration/volumes/test_lineage.py",
    "tests/integration/volumes/test_room.py",
    "tests/integration/volumes/test_transfer.py",
    "tests/integration/volumes/test_trash.py",
)


def area_of(file: str) -> Area:
    return next(area for area in AREAS if file in area.files())


def source_files() -> list[str]:
    return [file for area in AREAS for file in area.files()]


def modules_with_tests() -> list[str]:
    """Return the test modules of all areas that have no further needs."""
    paths = [*(path for area in AREAS for path in area.unit_tests), *OTHER_TESTS]
    modules = _matching(tuple(path if path.endswith(".py") else f"{path}/**/test_*.py" for path in paths))
    return [module for module in modules if "pytest.mark.needs" not in (ROOT / module).read_text()]


@cache
def _matching(patterns: tuple[str, ...]) -> list[str]:
    files: set[str] = set()
    for pattern in patterns:
        matches = {str(path.relative_to(ROOT)) for path in ROOT.glob(pattern)}
        if not matches:
            raise FileNotFoundError(f"no file matches {pattern}: correct tests/mutation/areas.py")
        files |= matches
    return sorted(files)
