"""Labs that are up for as long as some tests need them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from steersman_lab import cgroups, network
from tests.e2e.raised import Lab, eventually, own_topology

# The parameters of the fixture `store`. The cases on etcd stay together, so that their shared labs are raised once.
EMBEDDED = pytest.param("embedded", id=pytest.HIDDEN_PARAM)
STORES = [EMBEDDED, pytest.param("etcd", marks=[pytest.mark.release, pytest.mark.xdist_group("etcd")])]
embedded_only = pytest.mark.parametrize("store", [EMBEDDED], indirect=True)


@contextmanager
def raised(
    kind: str, control: int, nodes: int, folder: Path, *flags: str, store: str = "embedded", monitored: bool = False
) -> Iterator[Lab]:
    """A lab of this run's own (`own_topology`). Taking it down must leave nothing, whatever the tests did to it."""
    topology = own_topology(kind, control, nodes, store, monitored=monitored)
    lab = Lab(replace(topology, shared_storage="--shared-storage" in flags), folder / "config.yaml")
    try:
        lab.up(*flags)
        yield lab
    finally:
        lab.down()
    assert network.namespaces(lab.topology.name) == []
    assert cgroups.processes(lab.topology.cgroup) == []
    assert not lab.topology.directory.exists()


class Shared:
    """The lab that one module after the other uses, in one process. There is one at a time: an idle one costs a tenth of
    a core.
    """

    def __init__(self) -> None:
        self._kind = ""
        self._lab: Lab | None = None
        self._raised = ExitStack()
        self._failures: list[BaseException] = []

    def lab(self, kind: str, raising: Callable[[], AbstractContextManager[Lab]]) -> Lab:
        """The lab of that kind, raised unless it is up."""
        if self._lab is None or kind != self._kind:
            self.take_down()
            self._kind, self._lab = kind, self._raised.enter_context(raising())
        return self._lab

    def close(self) -> None:
        """Take the last lab down, and raise what went wrong when any of the labs was taken down."""
        self.take_down()
        if self._failures:
            raise BaseExceptionGroup("shared labs were not left clean", self._failures)

    def take_down(self) -> None:
        self._lab = None
        try:
            self._raised.close()
        except (Exception, pytest.fail.Exception) as failure:
            # Raised now, it would fail the setup of an unrelated test, whose retry passes.
            self._failures.append(failure)


def assert_nothing_left(lab: Lab) -> None:
    """When every namespace of the tests is gone, nodes have no container, no pod's link, no element of a Service that
    is no more.
    """

    def gone() -> bool:
        names = [document["metadata"]["name"] for document in lab.client.list("namespaces").items]
        return not [name for name in names if name.startswith(("test-", "drill-"))]

    def has_only_built_in_services() -> bool:
        kept = {service["metadata"]["name"] for service in lab.client.list("services").items}
        assert kept == {"kubernetes", "kube-dns"}
        return True

    lab.run("delete", "deploy,pod", "--all", "-n", "default")
    eventually(gone, "the tests' namespaces are gone")
    eventually(lambda: not lab.pods(""), "no pod is left")
    eventually(has_only_built_in_services, "the proxies' Service has followed its last route")
    eventually(lambda: _nodes_are_clean(lab), "every node is clean", every=0.5)


def assert_no_traceback(lab: Lab) -> None:
    for host in lab.topology.controls:
        log = (lab.topology.host_directory(host) / "log" / "control.log").read_text()
        assert "Traceback" not in log, log[max(0, log.index("Traceback") - 500) :][:3000]


def _nodes_are_clean(lab: Lab) -> bool:
    for node, found in lab.footprint().items():
        assert found["containers"] == [], f"{node}: {found['containers']}"
        links = [link for link in found["links"] if link not in ("lo", "eth0") and not link.startswith("st-")]
        assert links == [], f"{node}: {links}"
        namespaces = "find /var/lib/steersman /run -name '*netns*' -type d -exec ls {} \\; 2>/dev/null"
        assert not re.search(r"[0-9a-f]{8}-[0-9a-f]{4}-", lab.on(node, namespaces, check=False))
        services = [
            element
            for element in found["nft elements"]
            if "10.96." in element and '10.96.0.1"' not in element and '10.96.0.10"' not in element
        ]
        assert services == [], f"{node}: {services}"
    return True
