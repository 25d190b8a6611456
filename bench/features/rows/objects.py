"""Commands on the objects of a manifest, beside kubectl and Helm on the same lab."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from anyio.from_thread import start_blocking_portal

from bench.features import inputs
from bench.features.programs import Program
from bench.features.systems import find
from bench.features.trial import Check, Goal, Row, Trial, counts, mentions
from bench.slowlink import slow_link

LINK_MEGABITS: Final = 100
KINDS: Final = ("serviceaccounts", "configmaps", "secrets", "deployments", "services")


class Manifests:
    """A manifest with the trial's number of objects, and a second version in which every ConfigMap differs."""

    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self.names = inputs.names(trial.random, trial.size // inputs.OBJECTS_PER_APPLICATION)
        documents = inputs.applications(trial.random, self.names)
        self.first = trial.write("first.yaml", *documents)
        for document in documents:
            if document["kind"] == "ConfigMap":
                document["data"]["RELEASE"] = "second"
        self.second = trial.write("second.yaml", *documents)

    def are_stored(self, namespace: str) -> Check:
        return lambda _: self._count(namespace) == self._trial.size

    def are_deleted(self, namespace: str) -> Check:
        return lambda _: self._count(namespace) == 0

    def have_version(self, namespace: str, version: Path) -> Check:
        def check(_: str) -> bool:
            config_maps = self._trial.systems.client.list("configmaps", namespace, labels="app").items
            changed = ["RELEASE" in config_map["data"] for config_map in config_maps]
            return changed == [version == self.second] * len(self.names)

        return check

    def _count(self, namespace: str) -> int:
        return sum(len(self._trial.systems.client.list(kind, namespace, labels="app").items) for kind in KINDS)


def _in_namespaces(trial: Trial, *programs: Program) -> dict[str, Program]:
    """Give each program a namespace of its own."""
    namespaces = [trial.namespace(program.name.lower()) for program in programs]
    return {name: program.having("--namespace", name) for name, program in zip(namespaces, programs, strict=True)}


def _apply(trial: Trial) -> None:
    manifests = Manifests(trial)
    clients = _in_namespaces(trial, trial.systems.steer, trial.systems.kubectl)
    for namespace, client in clients.items():
        trial.time("apply, new", client, "apply", "-f", manifests.first, check=manifests.are_stored(namespace))
    for client in clients.values():
        trial.time("apply, unchanged", client, "apply", "-f", manifests.first, check=counts(" unchanged", trial.size))
    for client in clients.values():
        is_complete = counts("RELEASE: second", len(manifests.names))
        trial.time("diff", client, "diff", "-f", manifests.second, check=is_complete, status=1)
    has_all_names = mentions(*manifests.names)
    trial.in_turns("get all", list(clients.values()), "get", "all", check=has_all_names)
    trial.in_turns("get all -o yaml", list(clients.values()), "get", "all", "-o", "yaml", check=has_all_names)
    for client in clients.values():
        trial.time("describe deployments", client, "describe", "deployments", check=has_all_names)
    for namespace, client in clients.items():
        trial.time("delete -f", client, "delete", "-f", manifests.first, check=manifests.are_deleted(namespace))


def _changes(trial: Trial) -> None:
    manifests = Manifests(trial)
    namespace = trial.namespace()
    steer = trial.systems.steer.having("--namespace", namespace)
    has_all_names = mentions(*manifests.names)
    trial.time("whatif apply", steer, "whatif", "apply", "-f", manifests.first, check=has_all_names)
    steer.run("apply", "-f", manifests.first)
    is_changed = manifests.have_version(namespace, manifests.second)
    trial.time("apply, a fifth changed", steer, "apply", "-f", manifests.second, check=is_changed)
    trial.in_turns("history", [steer], "history", "-o", "json", check=mentions(manifests.names[0]))
    config_map = f"configmap/{manifests.names[0]}"
    trial.time("trace", steer, "trace", config_map, check=mentions(manifests.names[0]))
    trial.time(
        "undo, a fifth changed", steer, "undo", config_map, check=manifests.have_version(namespace, manifests.first)
    )
    service = f"service/{manifests.names[0]}"
    trial.time("undo, new", steer, "undo", "--yes", "--partial", service, check=manifests.are_deleted(namespace))


@contextmanager
def _distant_steer(trial: Trial) -> Iterator[Program]:
    """Yield a `steer` that reaches the lab through a link with a round trip of 50 ms."""
    link = slow_link(trial.systems.topology.grpc_port, LINK_MEGABITS)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(link) as port:
        yield trial.systems.steer.having(STEERSMAN_CONFIG=str(trial.systems.configuration(port)))


def _slow_link(trial: Trial) -> None:
    manifests = Manifests(trial)
    namespace = trial.namespace()
    with _distant_steer(trial) as distant:
        steer = distant.having("--namespace", namespace)
        trial.time("apply, new", steer, "apply", "-f", manifests.first, check=manifests.are_stored(namespace))
        trial.in_turns(
            "apply, unchanged", [steer], "apply", "-f", manifests.first, check=counts(" unchanged", trial.size)
        )
        is_complete = counts("RELEASE: second", len(manifests.names))
        trial.time("diff", steer, "diff", "-f", manifests.second, check=is_complete, status=1)
        trial.time("delete -f", steer, "delete", "-f", manifests.first, check=manifests.are_deleted(namespace))


def _package(trial: Trial) -> None:
    manifests = Manifests(trial)
    charts = {}
    for manifest in (manifests.first, manifests.second):
        chart = trial.write(
            f"{manifest.stem}/Chart.yaml", {"apiVersion": "v2", "name": "shop", "version": "1.0.0"}
        ).parent
        (chart / "templates").mkdir()
        (chart / "templates/all.yaml").write_bytes(manifest.read_bytes())
        charts[manifest] = chart
    steer = trial.systems.steer.having("package", STEERSMAN_HELM=find("helm"))
    clients = _in_namespaces(trial, steer, trial.systems.on_lab("Helm", find("helm")))
    for namespace, client in clients.items():
        trial.time("install", client, "install", "shop", charts[manifests.first], check=manifests.are_stored(namespace))
    for namespace, client in clients.items():
        is_changed = manifests.have_version(namespace, manifests.second)
        trial.time("upgrade", client, "upgrade", "shop", charts[manifests.second], check=is_changed)
    trial.in_turns("list", list(clients.values()), "list", check=mentions("shop", "deployed"))
    for namespace, client in clients.items():
        trial.time("uninstall", client, "uninstall", "shop", check=manifests.are_deleted(namespace))


APPLY: Final = Row("apply", 100, "objects", _apply)
CHANGES: Final = Row("changes", 100, "objects", _changes)
SLOW_LINK: Final = Row("slow-link", 100, "objects", _slow_link, [Goal("apply, unchanged", "wall_s", 5)])
PACKAGE: Final = Row("package", 20, "objects", _package)
