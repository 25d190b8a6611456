"""Makes the plan of a migration from the objects of both clusters. Nothing is changed."""

from __future__ import annotations

import re
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman_cli.migration import k3s, network, selection, stopping, storage, workloads
from steersman_cli.migration.inventory import CLAIM, Inventory, labels_of, namespace, pod_template, title, uid
from steersman_cli.migration.plan import (
    API_EXTENSIONS,
    COMPLETED,
    DATA_NODE,
    EXCLUDED,
    MIGRATED_FROM,
    Level,
    Options,
    Plan,
)
from steersman_cli.migration.source import MigrationError
from steersman_common.backups import savedobjects as objects
from steersman_common.changes import LAST_APPLIED
from steersman_common.notfound import or_none
from steersman_common.volumes import local
from steersman_common.wellknown import ARCH_LABEL, NAMESPACE_NAME_LABEL, SERVICE_ACCOUNT_TOKEN_TYPE
from steersman_storage.backup.restoring import helm
from steersman_storage.backup.restoring.writer import ObjectWriter, is_blank_default_account
from steersman_storage.volumes.orphaned import VOLUMES

TARGET_KINDS: Final = (
    "v1/Namespace",
    "v1/Node",
    "v1/PersistentVolumeClaim",
    "networking.k8s.io/v1/IngressClass",
    "rbac.authorization.k8s.io/v1/ClusterRole",
    "admissionregistration.k8s.io/v1/ValidatingWebhookConfiguration",
    "storage.k8s.io/v1/StorageClass",
    "storage.k8s.io/v1/CSIDriver",
    "apiextensions.k8s.io/v1/CustomResourceDefinition",
)
# Labels and annotations in which the source's components keep their state.
BOOKKEEPING: Final = re.compile(
    r"objectset\.rio\.cattle\.io/.*|field\.cattle\.io/publicEndpoints|cni\.projectcalico\.org/(podIPs?|containerID)"
    rf"|metallb\..*/ip-allocated-from-pool|volume\.(beta\.)?kubernetes\.io/storage-(provisioner|resizer)"
    rf"|{COMPLETED}|{EXCLUDED}|{DATA_NODE}"
)


async def make_plan(client: AsyncClient, current: Inventory, options: Options) -> Plan:
    """Plan the migration of the source's objects `current`. Raises ApiError, MigrationError."""
    target = Inventory([document for kind in TARGET_KINDS for document in (await client.list(kind, "")).items])
    served = {(kind.api_version.rpartition("/")[0], kind.kind) for kind in await client.kinds()}
    plan, writer = draft(options, current, target, served), ObjectWriter(client, lambda _message: None)
    for document in list(plan.objects.values()):
        existing = await writer.current(document) if objects.group_and_kind(document) in served else None
        if existing:
            _compare(plan, document, existing)
        if uid(document) not in plan.objects:
            continue
        if helm.release_name(document) and not existing and await writer.is_superseded(document, plan.objects):
            plan.drop(Level.PROBLEM, document, "this cluster has another Helm release of that name, which is kept")
        if pod_template(document) and (not existing or (document["kind"] != "Pod" and stopping.is_stopped(existing))):
            workloads.check_start(plan, document)
    for entry in plan.copies:
        if uid(entry.claim) in plan.objects and (claim := await writer.current(entry.claim)):
            volume_name = claim["spec"].get("volumeName")
            volume = await or_none(client.get(VOLUMES, volume_name)) if volume_name else None
            entry.node = annotations_of(volume or {}).get(local.SELECTED_NODE) or annotations_of(claim).get(
                DATA_NODE, ""
            )
            entry.is_done = volume is not None
    return plan


def draft(options: Options, current: Inventory, target: Inventory, served: set[tuple[str, str]]) -> Plan:
    """The part of the plan that needs no requests. Raises MigrationError."""
    if current.cluster_uid == target.cluster_uid:
        raise MigrationError(
            "the source and the target are the same cluster, or one was restored from the other. --from names the old "
            "cluster, and --cluster or the current context names the new one"
        )
    plan = Plan(options, stopping.before_stop(current), target, served)
    selection.choose_namespaces(plan)
    selection.select_objects(plan)
    storage.plan_storage(plan)
    workloads.plan_stop(plan)
    network.plan_network(plan)
    k3s.check_defaults(plan)
    for document in plan.objects.values():
        _translate(plan, document)
    for workload in workloads.stoppable(plan, plan.completed):
        if not stopping.is_stopped(current.by_uid[uid(workload)]):
            plan.note(
                Level.BLOCKER,
                f"namespace/{namespace(workload)}",
                "was already migrated, but runs in the source again. The data here is never replaced. To migrate it "
                "again, and lose the changes made here, delete the namespace here, or its objects and its annotation "
                f"{COMPLETED}",
            )
    before, after = (
        {labels_of(node).get(ARCH_LABEL, "") for node in cluster.of_kind("Node")} for cluster in (current, target)
    )
    if new := ", ".join(sorted(after - before)):
        plan.note(
            Level.WARNING,
            "nodes",
            f"the source has no {new} nodes. Check that your images and data files support {new}",
        )
    return plan


def _translate(plan: Plan, document: Document) -> None:
    """Adapt a source object to the target cluster in place, and note what the user must check."""
    metadata, kind = document["metadata"], objects.core_kind(document)
    # Controllers in the target add their finalizers again. Any other finalizer would block deletion.
    metadata.pop("finalizers", None)
    for mapping in (labels_of(document), annotations_of(document)):
        for key in list(filter(BOOKKEEPING.fullmatch, mapping)):
            del mapping[key]
    metadata["annotations"] = annotations_of(document) | {MIGRATED_FROM: plan.source.cluster_uid}
    if kind == "Service":
        if not objects.is_set_by_user(document, "clusterIP"):
            document["spec"] = objects.without_addresses(document, node_ports=False)["spec"]
        if not objects.is_set_by_user(document, "ipFamilies"):
            document["spec"].pop("ipFamilies", None)
    if kind in ("Service", "Ingress") and (addresses := ", ".join(objects.field_values(document.get("status"), "ip"))):
        plan.note(
            Level.WARNING,
            document,
            f"has the address {addresses} in the source. Point DNS records and port forwarding to its address here",
        )
    if kind == "Secret" and document.get("type") == SERVICE_ACCOUNT_TOKEN_TYPE:
        plan.note(Level.TRANSLATED, document, "gets a new token. Give it to the clients outside the cluster")
    if kind in ("Endpoints", "EndpointSlice") or (kind == "NetworkPolicy" and _names_source_network(document)):
        plan.note(
            Level.WARNING, document, "names addresses or components of the source's network. Check that they apply here"
        )
    if kind == "PriorityClass" and document.pop("globalDefault", False):
        plan.note(Level.TRANSLATED, document, "is not the default class here")
    if kind in API_EXTENSIONS:
        plan.note(
            Level.WARNING, document, "extends the API of this whole cluster. Requests may fail until its server runs"
        )


def _names_source_network(policy: Document) -> bool:
    namespaces = objects.field_values(policy["spec"], NAMESPACE_NAME_LABEL)
    return any(cidr != "0.0.0.0/0" for cidr in objects.field_values(policy["spec"], "cidr")) or any(
        selected == "kube-system" or selection.COMPONENT_NAMESPACE.fullmatch(selected) for selected in namespaces
    )


def _compare(plan: Plan, document: Document, existing: Document) -> None:
    """Take an object out of the plan if its name belongs to an object that the migration did not create."""

    def is_migrated(candidate: Document) -> bool:
        return annotations_of(candidate).get(MIGRATED_FROM) == plan.source.cluster_uid

    def content(candidate: Document) -> Document:
        return objects.creatable(candidate) | {"metadata": None}

    kind, home = objects.core_kind(document), plan.target.find("Namespace", namespace(document))
    if existing["metadata"].get("deletionTimestamp"):
        plan.drop(Level.BLOCKER, document, "is being deleted in this cluster. Wait until it is gone")
    elif is_migrated(existing):
        if kind in ("Secret", "ConfigMap") and content(existing) != content(document):
            plan.note(
                Level.WARNING, document, "has changed in one cluster since it was migrated. The version here is kept"
            )
    elif is_blank_default_account(existing) and is_migrated(home):
        return
    elif kind in (CLAIM, "PersistentVolume"):
        advice = f"or keep its data with --exclude {title(document)}" if kind == CLAIM else "or exclude its claim"
        plan.drop(Level.BLOCKER, document, f"already exists here, and is never overwritten. Delete it, {advice}")
    elif objects.is_history(document):
        plan.objects.pop(uid(document), None)
    elif content(existing) == content(document) and _has_metadata(existing, document):
        plan.drop(Level.LEFT_OUT, document, "already exists here")
    else:
        level = Level.PROBLEM if namespace(document) or kind == "ClusterRoleBinding" else Level.WARNING
        plan.drop(
            level, document, "already exists here with other contents, labels or annotations, and is kept as it is"
        )


def _has_metadata(existing: Document, document: Document) -> bool:
    missing = (labels_of(document).items() - labels_of(existing).items()) | (
        annotations_of(document).items() - annotations_of(existing).items()
    )
    return all(key in (MIGRATED_FROM, LAST_APPLIED) for key, _ in missing)
