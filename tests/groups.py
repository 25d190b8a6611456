"""Which tests with servers run together in one worker, and in which order the workers take these groups.

Raising a lab costs as much as ten tests, and an idle lab takes a tenth of a core, so each shared lab is raised in one
worker. The same goes for the session fixtures of a directory of `integration`. Every other module is a group, unless
it has the marker `xdist_group`. The long groups start first, so that all workers end at about the same time.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

import pytest

from tests.check import release
from tests.check.machine import needs_root

USES_SHARED_LAB = pytest.StashKey[bool]()  # of a module


def arrange(items: list[pytest.Item]) -> None:
    """Put each test that needs root into its group, and sort the groups. Other tests stay where they are."""
    modules: dict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        if needs_root(item.nodeid):
            modules[item.nodeid.partition("::")[0]].append(item)
    groups: dict[frozenset[str], list[pytest.Item]] = defaultdict(list)
    seconds: dict[frozenset[str], float] = defaultdict(float)
    for module, tests in modules.items():
        shared = _shared_lab(module, tests) or _shared_servers(tests)
        for test in tests:
            if shared or not test.get_closest_marker("xdist_group"):
                test.add_marker(pytest.mark.xdist_group(shared or module))
            group = frozenset(marker.args[0] for marker in test.iter_markers("xdist_group"))
            groups[group].append(test)
            seconds[group] += release.seconds(module) / len(tests)
    ordered = (test for group in sorted(groups, key=seconds.__getitem__, reverse=True) for test in groups[group])
    items[:] = [next(ordered) if needs_root(item.nodeid) else item for item in items]


def _shared_lab(module: str, tests: Sequence[pytest.Item]) -> str | None:
    """Return a name for the kind of shared lab that a module uses."""
    fixtures = {name for test in tests for name in test.fixturenames}
    node = tests[0].getparent(pytest.Module)
    node.stash[USES_SHARED_LAB] = "shared" in fixtures
    if "shared" not in fixtures:
        return None
    if "quick" in fixtures:
        return "quick lab"
    if node.get_closest_marker("three_members"):
        return "lab with three members"
    return f"lab of {module.split('/')[1]}"


def _shared_servers(tests: Sequence[pytest.Item]) -> str | None:
    """Return the directory of `integration` whose session fixtures a module uses."""
    for test in tests:
        for *_, fixture in test._fixtureinfo.name2fixturedefs.values():  # pytest has no public list of their scopes
            if fixture.scope == "session" and fixture.baseid.startswith("tests/integration/"):
                return "/".join(fixture.baseid.split("/")[:3])
    return None
