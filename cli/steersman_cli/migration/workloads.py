"""Decides which workloads are stopped in the source cluster.

It also reports the workloads that cannot be stopped in the source, or must not start in the target.

A webhook's server without claims keeps running, because the source's API needs it. The operator of stopped workloads is
stopped if its webhooks check only its own resources.
"""

from __future__ import annotations

import json
import re
from typing import Final

from steersman._mergepatch import merge_patch
from steersman.document import Document, annotations_of
from steersman_cli.migration import stopping
from steersman_cli.migration.inventory import (
    CLAIM,
    WORKLOADS,
    Inventory,
    claims_of,
    containers_of,
    is_active,
    labels_of,
    name,
    namespace,
    pod_template,
    title,
    uid,
    volumes_of,
)
from steersman_cli.migration.plan import API_EXTENSIONS, Level, Plan
from steersman_common.backups.savedobjects import controller_of, display_name, field_values, group_and_kind, mappings
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import RANCHER_OWNER_KIND

# Paths that describe a node, and hold no application's data.
SYSTEM_PATH: Final = re.compile(
    r"/|/(dev|proc|sys|run(?!/media)|var/run|var/log|(usr/)?lib/modules|usr/share/zoneinfo|var/lib/(kubelet|docker/containers)"
    r"|etc/(localtime|timezone|machine-id|os-release|ssl/certs))(/.*)?"
)
# Prefixes of the labels, annotations and field managers of controllers that revert changes.
GITOPS_MARKS: Final = {
    "kustomize.toolkit.fluxcd.io/": "Flux",
    "helm.toolkit.fluxcd.io/": "Flux",
    "argocd": "Argo CD",
    "fleetagent": "Fleet",
}


def stoppable(plan: Plan, namespaces: list[str]) -> list[Document]:
    """The source's workloads in these namespaces that a migration stops."""
    workloads = [
        workload
        for workload in plan.source.of_kind(*WORKLOADS)
        if namespace(workload) in namespaces and pod_template(workload) and not plan.options.excludes(workload)
    ]
    owner_groups = {controller_of(workload).get("apiVersion", "").rpartition("/")[0] for workload in workloads}
    services = _api_services(plan.source, owner_groups)
    return [workload for workload in workloads if not _serves_api(workload, services)]


def _api_services(source: Inventory, owner_groups: set[str]) -> list[Document]:
    """The Services that the source's API needs during a migration.

    A webhook for the owners of workloads is often served by their operator, which would start them again. It is not
    needed if it checks only custom resources, because a migration changes none.
    """
    callers = [definition["spec"].get("conversion") for definition in source.of_kind("CustomResourceDefinition")]
    for extension in source.of_kind(*API_EXTENSIONS):
        for caller in extension.get("webhooks") or [extension]:
            groups = {group for rule in caller.get("rules") or () for group in rule.get("apiGroups", ())}
            if groups.isdisjoint(owner_groups) or not all("." in group for group in groups):
                callers.append(caller)
    return [
        source.find("Service", service.get("name", ""), service.get("namespace", ""))
        for mapping in mappings(callers)
        if isinstance(service := mapping.get("service"), dict)
    ]


def _serves_api(workload: Document, services: list[Document]) -> bool:
    """Whether a workload without claims serves a webhook or an API. Without it, the source could refuse all requests."""
    if claims_of(workload) or workload["spec"].get("volumeClaimTemplates"):
        return False
    return any(
        namespace(service) == namespace(workload) and selector.items() <= labels_of(pod_template(workload)).items()
        for service in services
        if (selector := service.get("spec", {}).get("selector"))
    )


def plan_stop(plan: Plan) -> None:
    source, plan.workloads = plan.source, stoppable(plan, plan.namespaces)
    stopped = set(map(uid, plan.workloads))
    for workload in plan.workloads:
        if manager := _manager(source, workload):
            plan.note(
                Level.WARNING,
                workload,
                f"{manager} may start it again in the source, which aborts the migration. Pause {manager} first",
            )
        if manifest := _k3s_manifest(source, workload):
            skip = shell_command("sudo touch {}", f"{manifest}.skip")
            plan.note(
                Level.WARNING, workload, f"k3s may start it again when k3s restarts. Run `{skip}` on each k3s server"
            )
        if workload["kind"] == "Job" and not stopping.is_stopped(workload):
            outcome = "starts from the beginning here" if uid(workload) in plan.objects else "does not move"
            plan.note(Level.WARNING, workload, f"has not finished. It is suspended in the source, and {outcome}")
    obstacles: dict[str, str] = {}
    for claim in plan.of_kind(CLAIM):
        if "ReadWriteOncePod" in claim["spec"]["accessModes"]:
            obstacle = f"uses the claim {name(claim)}, which allows only one pod"
            obstacles |= {uid(pod): obstacle for pod in source.users_of(claim)}
        obstacles |= {uid(pod): f"writes to the claim {name(claim)}" for pod in source.writers_of(claim)}
    for pod in filter(is_active, source.of_kind("Pod")):
        workload = source.workload_of(pod)
        if namespace(pod) not in plan.namespaces or uid(workload) in stopped:
            continue
        if uid(pod) in obstacles:
            advice = "Save its manifest and delete it" if workload is pod else f"Stop it through {title(workload)}"
            plan.note(Level.BLOCKER, pod, f"{obstacles[uid(pod)]}, and cannot be scaled down. {advice}")
        elif uid(workload) in plan.objects:
            reason = "the source's API calls it" if workload["kind"] in WORKLOADS else "it cannot be scaled down"
            plan.note(Level.WARNING, workload, f"will run in both clusters, because {reason}")


def _k3s_manifest(source: Inventory, workload: Document) -> str:
    """The file from which k3s or RKE2 applies a workload at each start, or ""."""
    owner = annotations_of(workload)
    if owner.get(RANCHER_OWNER_KIND) != "k3s.cattle.io/v1, Kind=Addon":
        return ""
    addons = (document for document in source.objects if group_and_kind(document) == ("k3s.cattle.io", "Addon"))
    files = {name(addon): addon.get("spec", {}).get("source", "") for addon in addons}
    return str(files.get(owner.get("objectset.rio.cattle.io/owner-name", ""), ""))


def _manager(source: Inventory, workload: Document) -> str:
    """The controller that would undo the stopping of a workload, or ""."""
    if (owner := controller_of(workload)) and owner["kind"] != "CronJob":
        return f"the operator of {owner['kind'].lower()}/{owner['name']}"
    for scaler in source.objects:
        if group_and_kind(scaler) == ("keda.sh", "ScaledObject") and (
            namespace(scaler),
            scaler["spec"]["scaleTargetRef"]["name"],
        ) == (namespace(workload), name(workload)):
            return "KEDA"
    marks = (
        *labels_of(workload),
        *annotations_of(workload),
        *field_values(workload["metadata"].get("managedFields"), "manager"),
    )
    return next((tool for prefix, tool in GITOPS_MARKS.items() for mark in marks if mark.startswith(prefix)), "")


def check_start(plan: Plan, workload: Document) -> None:
    """Report what a pod or workload needs from the source's nodes.

    A workload that needs hostPath data is created stopped. A bare pod that needs such data is left out.
    """
    for container in containers_of(workload):
        if container.get("imagePullPolicy") == "Never" or re.match(
            r"localhost[:/]|127\.|[^/]*\.svc\b", container["image"]
        ):
            plan.note(
                Level.WARNING,
                workload,
                f"the image {container['image']} may exist only in the source. Copy it with `steer image load`",
            )
    directories = []
    for volume in volumes_of(workload):
        path = volume.get("hostPath", {}).get("path", "")
        if SYSTEM_PATH.fullmatch(path):
            plan.note(Level.WARNING, workload, f"mounts {path} of its node, which may differ here")
        elif path:
            directories.append(path)
        elif nfs := volume.get("nfs"):
            plan.note(
                Level.WARNING, workload, f"keeps using {nfs['server']}:{nfs['path']}. The nodes here need access to it"
            )
        elif "csi" in volume and not plan.target.find("CSIDriver", driver := volume["csi"]["driver"]):
            plan.note(Level.PROBLEM, workload, f"needs the CSI driver {driver}. Install it first")
    if not directories:
        return
    problem = f"the files in its hostPath {', '.join(directories)} are not copied"
    if workload["kind"] == "Pod":
        plan.drop(Level.PROBLEM, workload, f"{problem}, so it is left out. Copy them to a node, and create the pod")
        return
    stopped = merge_patch(workload, stopping.stop_patch(workload))
    workload["spec"] = stopped["spec"]
    plan.drop_history(workload)  # a ReplicaSet would start pods
    patch = json.dumps(stopping.start_patch(stopped))
    command = shell_command(
        "steer patch {} -n {} --type merge -p {}", display_name(workload), namespace(workload), patch
    )
    plan.note(
        Level.PROBLEM, workload, f"{problem}, so it is created stopped. Copy them to its node, then run: {command}"
    )
