"""The pytest plug-in: the fixture `steersman_cluster`, and its options. See docs/guides/testing.md.

pytest loads this module in every project where Steersman is installed. So it imports the rest of Steersman only when a
test asks for a cluster, and its hooks work with pytest 6.2 too.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Generator, Iterator
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from steersman.testing import Cluster

REAL_PODS = "steersman_real_pods"
SWITCHES = "--steersman-lab=NAME or --steersman-kubeconfig=PATH"

_reset_tests: set[pytest.Item] = set()  # the running test, once the cluster has been reset for it


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Keep pytest from rewriting the asserts of our packages, as it does for every package of a plug-in's distribution.

    It would compile 900 modules again, and write bytecode that pip leaves behind. It has no public way to prevent that.
    """
    marked: set[str] = getattr(early_config.pluginmanager.rewrite_hook, "_must_rewrite", set())
    marked -= {"steersman", *(f"steersman_{name}" for name in ("cli", "common", "control", "storage"))}


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("steersman", "the cluster of the fixture steersman_cluster")
    group.addoption("--steersman-lab", metavar="NAME", help="Use this running lab instead of a simulated cluster.")
    group.addoption(
        "--steersman-kubeconfig",
        metavar="PATH",
        help="Use the current context of this kubeconfig instead of a simulated cluster.",
    )
    parser.addini("steersman_manifests", "Files and directories to install in the cluster, such as CRDs.", type="args")
    parser.addini("steersman_nodes", "Number of simulated nodes.", default="1")
    parser.addini("steersman_system_pod", "Run a simulated pod in kube-system.", type="bool", default=False)
    parser.addini("steersman_probe_delays", "Let simulated probes wait for their delays.", type="bool", default=False)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{REAL_PODS}: skip the test unless {SWITCHES} is given")
    lab, kubeconfig = config.getoption("steersman_lab"), config.getoption("steersman_kubeconfig")
    if lab is not None and kubeconfig is not None:
        raise pytest.UsageError("--steersman-lab and --steersman-kubeconfig cannot be combined")
    if "" in (lab, kubeconfig):  # probably an unset variable, and the tests would pass without real pods
        raise pytest.UsageError(f"--steersman-{'lab' if lab == '' else 'kubeconfig'} must not be empty")


@pytest.fixture(scope="session")
def steersman_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """A cluster with a `kubeconfig`, shared by the tests of a session or of a pytest-xdist worker."""
    from steersman.config import ConfigError  # noqa: PLC0415
    from steersman.errors import ApiError  # noqa: PLC0415

    with ExitStack() as stack:
        try:
            cluster = stack.enter_context(_selected_cluster(pytestconfig))
        except (ApiError, ConfigError, OSError, RuntimeError, ValueError) as error:
            problem = "\n".join([f"steersman_cluster: {error}", *getattr(error, "__notes__", ())])
            raise pytest.fail.Exception(problem, pytrace=False) from None
        yield cluster


@pytest.fixture
def steersman_namespace(steersman_cluster: Cluster) -> Iterator[str]:
    """The name of a new namespace, which is deleted after the test."""
    with steersman_cluster.namespace() as name:
        yield name


@pytest.fixture
def steersman_clean_cluster(steersman_cluster: Cluster, request: pytest.FixtureRequest) -> Cluster:
    """The cluster, reset to its saved state before and after the test. A real cluster is never reset."""
    if not steersman_cluster.simulated:
        pytest.skip("steersman_clean_cluster never resets a real cluster: use steersman_namespace to run there too")
    _reset_around(request.node, steersman_cluster)
    return steersman_cluster


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef: Any, request: pytest.FixtureRequest) -> None:
    """Reset before a test's first fixture, so that no order of fixtures lets the reset delete their objects."""
    if fixturedef.scope == "function" and "steersman_clean_cluster" in request.fixturenames:
        cluster = request.node.funcargs.get("steersman_cluster")
        if cluster is not None and cluster.simulated:
            _reset_around(request.node, cluster)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker(REAL_PODS) and not _uses_real_cluster(item.config):
        item.add_marker(pytest.mark.skip(reason=f"needs real pods: run pytest with {SWITCHES}"))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """After the test, warn about the rules that its body has added in vain.

    Those of fixtures exist by now. Any test may need them, so they are reported when their cluster ends.
    """
    if "steersman.testing" not in sys.modules:  # there is no cluster
        return
    from pytest_steersman.report import clusters_of  # noqa: PLC0415

    for cluster in clusters_of(item):
        cluster._begin_test()  # noqa: SLF001
        item.addfinalizer(partial(_warn_about_rules, item, cluster))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    outcome = yield
    if "steersman.testing" in sys.modules:  # otherwise there is no cluster
        from pytest_steersman.report import amend  # noqa: PLC0415

        amend(outcome.get_result(), item, call)


def _uses_real_cluster(config: pytest.Config) -> bool:
    return bool(config.getoption("steersman_lab") or config.getoption("steersman_kubeconfig"))


def _selected_cluster(config: pytest.Config) -> AbstractContextManager[Cluster]:
    from steersman import testing  # noqa: PLC0415

    base = config.inipath.parent if config.inipath else config.rootpath
    manifests = [base / path for path in config.getini("steersman_manifests")]
    if lab := config.getoption("steersman_lab"):
        return testing.existing_cluster(name=lab, manifests=manifests)
    if kubeconfig := config.getoption("steersman_kubeconfig"):
        path = config.invocation_params.dir / Path(kubeconfig).expanduser()  # shells leave a ~ after = alone
        return testing.existing_cluster(path, manifests=manifests)
    nodes = str(config.getini("steersman_nodes"))
    if not nodes.isdecimal():
        raise ValueError(f"steersman_nodes must be a number, not {nodes!r}")
    return testing.local_cluster(
        nodes=int(nodes),
        manifests=manifests,
        system_pod=config.getini("steersman_system_pod"),
        probe_delays=config.getini("steersman_probe_delays"),
    )


def _warn_about_rules(test: pytest.Item, cluster: Cluster) -> None:
    for message in cluster._take_unused_rules(of_test=True):  # noqa: SLF001
        warnings.warn_explicit(message, UserWarning, test.location[0], (test.location[1] or 0) + 1)


def _reset_around(test: pytest.Item, cluster: Cluster) -> None:
    """Reset the cluster now, and after the teardown of the test's later fixtures. A second call does nothing."""
    if test in _reset_tests:
        return

    def reset_afterwards() -> None:
        _reset_tests.remove(test)
        cluster.reset()

    cluster.reset()
    _reset_tests.add(test)
    test.addfinalizer(reset_afterwards)
