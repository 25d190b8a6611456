"""`undo` and `why` name the tool that syncs an object from Git, because it reverts changes made by hand."""

from __future__ import annotations

import pytest

from tests.sim.undo.world import UndoCluster, manifest, simulated

ARGO_CD = {"annotations": {"argocd.argoproj.io/tracking-id": "shop:/ConfigMap:default/a"}}
FLUX = {"labels": {"kustomize.toolkit.fluxcd.io/name": "shop"}}
FLUX_HELM = {"labels": {"helm.toolkit.fluxcd.io/name": "shop"}}
TOOLS = pytest.mark.parametrize(
    ("marks", "tool"),
    [(ARGO_CD, "Argo CD application shop"), (FLUX, "Flux Kustomization shop"), (FLUX_HELM, "Flux HelmRelease shop")],
)


@TOOLS
@simulated
async def test_undo_warns_of_a_creation_a_change_and_a_deletion(world: UndoCluster, marks: dict, tool: str) -> None:
    async def warning(change: int) -> str:
        (step,) = (await world.undo(change, dry_run=True)).steps
        return " ".join(step.warnings)

    assert tool in await warning(await world.apply(manifest("ConfigMap", "a", metadata=marks)))
    assert tool in await warning(await world.patch("configmaps", "a", {"data": {"v": "new"}}))
    assert tool in await warning(await world.delete("configmaps", "a"))


@simulated
async def test_undo_does_not_warn_of_a_tool_that_runs_only_on_request(world: UndoCluster) -> None:
    marks = {"labels": {"compose.steersman.io/project": "shop"}}
    (step,) = (await world.undo(await world.apply(manifest("ConfigMap", "a", metadata=marks)))).steps
    assert not step.warnings


@TOOLS
@simulated
async def test_why_names_the_tool_that_pruned_an_object(world: UndoCluster, marks: dict, tool: str) -> None:
    await world.apply(manifest("ConfigMap", "a", metadata=marks))
    await world.delete("configmaps", "a")
    answer = str(await world.client().why("configmaps", "a", "default"))
    assert tool in answer
    assert "steer undo" not in answer
