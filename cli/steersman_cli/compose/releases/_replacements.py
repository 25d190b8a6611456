"""Predicts which running containers `up` replaces, so that it can refuse before it changes anything. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _states


def is_unchanged(old: _states.Service, conversion: Conversion, name: str) -> bool:
    """Whether a service's conversion yields the containers that it already has."""
    before, new = _states.config_hash(old.workload), conversion.services[name][-1]
    if old.kind == "jobs" and old.workload["spec"]["parallelism"] != new["spec"].get("parallelism"):
        return False
    return before == _states.config_hash(new) and old.workload["kind"] == new["kind"]


def replaced(
    conversion: Conversion,
    project: Project,
    order: Sequence[str],
    existing: Mapping[str, _states.Service],
    *,
    forced: Collection[str],
    no_recreate: bool,
) -> set[str]:
    """Return the existing services of `order` whose running containers are stopped."""
    fresh: set[str] = set()  # the services that get any new container
    stopped: set[str] = set()
    for name in order:
        old = existing.get(name)
        if old is None or old.is_halted:
            fresh.add(name)
            continue
        has_exits = bool(old.exited) or any(each.state == "exited" or each.start_error for each in old.current)
        dependencies = project.dependencies(name)
        follows_owner = not fresh.isdisjoint(project.owners(name).values())
        follows_dependency = any(dependencies[other].get("restart") for other in fresh & dependencies.keys())
        if no_recreate:
            is_replaced = old.kind == "jobs" and follows_dependency
        else:
            is_replaced = name in forced or follows_dependency or not is_unchanged(old, conversion, name)
        if is_replaced or follows_owner or (old.kind == "jobs" and has_exits):
            stopped.add(name)
        if name in stopped or (old.starts_with_new_pods and (old.is_stopped or not no_recreate)):
            fresh.add(name)
    return stopped
