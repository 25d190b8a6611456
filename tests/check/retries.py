"""What pytest-rerunfailures may run again when `./check` turns it on, and the time limit of each attempt."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

import pytest

from tests.support import depth

TIME_LIMIT = pytest.StashKey[Any]()  # pytest-timeout's settings for a test


def _forbid_retry(item: pytest.Item) -> None:
    if item.config.pluginmanager.has_plugin("rerunfailures"):
        item.add_marker(pytest.mark.flaky(reruns=0, condition=False), append=False)


def _is_retry(item: pytest.Item) -> bool:
    return getattr(item, "execution_count", 1) > 1


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("no_retry") or item.get_closest_marker("unbounded"):
        _forbid_retry(item)


@pytest.hookimpl(tryfirst=True, optionalhook=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> bool | None:
    """Start the timer with a limit that grows with `--scale`."""
    if item.stash.get(TIME_LIMIT, None) is settings:
        return None  # the call below, which pytest-timeout answers
    item.stash[TIME_LIMIT] = settings._replace(timeout=settings.timeout * max(1.0, depth.options.scale))
    return item.config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[TIME_LIMIT])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    """pytest-timeout stops its timer at the first failure, so a retry could otherwise hang for ever."""
    if _is_retry(item) and TIME_LIMIT in item.stash:
        item.config.hook.pytest_timeout_cancel_timer(item=item)
        item.config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[TIME_LIMIT])
    return (yield)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, Any]:
    """A teardown examines what earlier tests left behind, so neither a retry nor `xfail` may hide its failure."""
    is_final = call.excinfo is not None and (call.when == "teardown" or _is_leftover(call.excinfo))
    if is_final:
        _forbid_retry(item)
    report = yield
    if is_final:
        report.outcome = "failed"
        vars(report).pop("wasxfail", None)
    elif report.skipped and _is_retry(item):
        report.outcome = "failed"
        report.longrepr = f"The test failed, and its retry was skipped: {report.longreprtext}"
    return report


def _is_leftover(failure: pytest.ExceptionInfo[BaseException]) -> bool:
    """Return whether an error comes from a destructor, a thread, or the teardown of a parametrized fixture."""
    warnings = (pytest.PytestUnraisableExceptionWarning, pytest.PytestUnhandledThreadExceptionWarning)
    return BaseExceptionGroup("", [failure.value]).subgroup(warnings) is not None or any(
        entry.frame.code.raw.co_qualname == "FixtureDef.finish" for entry in failure.traceback
    )
