"""The pytest plug-in for the tiers, the depth and the needs. pyproject.toml loads it, and lists the markers."""

from __future__ import annotations

import argparse
import math
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Any, Final

import pytest

from tests.check import needs
from tests.check.machine import needs_root
from tests.support import depth

pytest_plugins = ["tests.check.retries", "tests.check.verdict"]

# Tests with servers share one event loop in each process: gRPC's poller outlives loops, and crashes on a closed one.
ONE_LOOP: Final = {"asyncio_default_test_loop_scope": "session", "asyncio_default_fixture_loop_scope": "session"}


def _positive(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError("must be a positive number")
    return float(text)


def pytest_addoption(parser: pytest.Parser) -> None:
    group, default = parser.getgroup("depth", "depth of generated tests"), depth.Options()
    group.addoption("--seed", type=int, default=default.seed, help="the first seed (default: %(default)s)")
    group.addoption("--scale", type=_positive, default=default.scale, help="a factor for cases and steps, such as 0.1")


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config, args: list[str]) -> None:
    if early_config.pluginmanager.has_plugin("xdist"):  # users run the examples' tests without it
        args.insert(0, "--dist=worksteal")  # keeps the tests of a module together for as long as possible
    depth.options.seed = early_config.known_args_namespace.seed
    depth.options.scale = early_config.known_args_namespace.scale


@pytest.hookimpl(tryfirst=True)  # before pytest-asyncio reads its settings
def pytest_configure(config: pytest.Config) -> None:
    if config.args_source is pytest.Config.ArgsSource.TESTPATHS:  # no path was given: the commit tier
        config.option.markexpr = config.option.markexpr or "not release"
    elif any(_needs_root(config, config.invocation_params.dir / target) for target in config.args):
        config._inicache.update(ONE_LOOP)  # pytest has no public way to change a setting


def _needs_root(config: pytest.Config, path: Path) -> bool:
    path = path.resolve()
    return path.is_relative_to(config.rootpath) and needs_root(path.relative_to(config.rootpath).as_posix())


@pytest.hookimpl(wrapper=True, tryfirst=True)  # sees the cases after pytest-asyncio has replaced them
def pytest_pycollect_makeitem() -> Generator[None, Any, Any]:
    collected = yield
    if isinstance(collected, list):  # the cases of one function
        for case in collected:
            if case.get_closest_marker("unbounded"):
                case.add_marker(pytest.mark.release)
        _mark_unsampled(collected)
    return collected


def _mark_unsampled(cases: Sequence[pytest.Item]) -> None:
    """Leave the cases of a test to the release, except for a sample that starts with the first and is evenly spaced."""
    candidates = [case for case in cases if not case.get_closest_marker("release")]
    marker = candidates[0].get_closest_marker("sample") if candidates else None
    if marker is None:
        return
    (count,) = marker.args
    sampled = {index * len(candidates) // count for index in range(count)}
    for index, case in enumerate(candidates):
        if index not in sampled:
            case.add_marker(pytest.mark.release)


def pytest_itemcollected(item: pytest.Item) -> None:
    """Refuse a misspelt need in every tier, not only in the one that runs its test."""
    for marker in item.iter_markers("needs"):
        if unknown := sorted({*marker.args} - needs.NEEDS.keys()):
            raise pytest.UsageError(f"{item.nodeid}: tests/check/needs.py has no need {', '.join(unknown)}")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    names = [name for marker in item.iter_markers("needs") for name in marker.args]
    if needs_root(item.nodeid):
        names.insert(0, "root")
    if missing := needs.missing(names):
        pytest.skip(missing)
