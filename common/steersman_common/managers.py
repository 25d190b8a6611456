"""Finds the controller or tool that manages an object, and that reverts changes made by hand."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.wellknown import APP_INSTANCE_LABEL, HELM_RELEASE_NAME


class Manager(NamedTuple):
    """A manager's name, the place where users make lasting changes, and when it reverts other changes."""

    name: str
    source: str = "that object"
    when: str = ""
    syncs_git: bool = False  # it applies and prunes objects without being asked

    @property
    def warning(self) -> str:
        reverts = f"will revert changes to what it sets {self.when}".rstrip()
        return f"{self.name} manages this and {reverts}, so change {self.source}"


_ARGO_CD: Final = Manager("Argo CD application", "its Git repository", "at its next sync", syncs_git=True)
_ARGO_CD_FIELD_MANAGER: Final = "argocd-controller"

# By the label or annotation that the tool sets. A tool comes before the tools that it runs.
TOOLS: Final = {
    "argocd.argoproj.io/tracking-id": _ARGO_CD,
    "argocd.argoproj.io/instance": _ARGO_CD,
    "kustomize.toolkit.fluxcd.io/name": Manager("Flux Kustomization", "its Git repository", syncs_git=True),
    "helm.toolkit.fluxcd.io/name": Manager("Flux HelmRelease", "its values", "by its next upgrade", syncs_git=True),
    HELM_RELEASE_NAME: Manager("Helm release", "its values or chart, and upgrade it", "at its next upgrade"),
    COMPOSE_PROJECT: Manager(
        "Compose project", "its Compose file, and run `steer compose up`", "when it is next updated"
    ),
}


def manager_of(document: dict[str, Any]) -> Manager | None:
    """Return the object's controller, or else the tool that applied it."""
    from steersman_common.backups.savedobjects import controller_of  # noqa: PLC0415 - slow, and most commands never get here

    if owner := controller_of(document):
        return Manager(f"{owner['kind']} {owner['name']}")
    metadata = document["metadata"]
    marks = {**(metadata.get("labels") or {}), **(metadata.get("annotations") or {})}
    field_managers = {entry.get("manager") for entry in metadata.get("managedFields") or ()}
    # Argo CD before 3.0 tracks by the instance label, which many charts also set.
    tools = TOOLS | {APP_INSTANCE_LABEL: _ARGO_CD} if _ARGO_CD_FIELD_MANAGER in field_managers else TOOLS
    for key, tool in tools.items():
        if key in marks:
            return tool._replace(name=f"{tool.name} {marks[key].partition(':')[0]}")
    return None


def may_be_from_git(json: bytes) -> bool:
    """Return False if no object in a JSON document has a `git_manager_of`. This is faster than parsing it."""
    marks = (_ARGO_CD_FIELD_MANAGER, *(key for key, tool in TOOLS.items() if tool.syncs_git))
    return any(mark.encode() in json for mark in marks)


def git_manager_of(document: dict[str, Any]) -> Manager | None:
    """Return the object's manager if that is Argo CD or Flux."""
    manager = manager_of(document)
    return manager if manager is not None and manager.syncs_git else None
