"""Decides which objects move: those of the chosen namespaces, and the cluster-wide objects that they need."""

from __future__ import annotations

import copy
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from steersman.document import Document, annotations_of
from steersman_cli.migration.inventory import CLAIM, Inventory, key, labels_of, name, namespace, uid, volumes_of
from steersman_cli.migration.plan import COMPLETED, EXCLUDED, MIGRATED_FROM, Level, Options, Plan
from steersman_cli.migration.source import MigrationError
from steersman_common import foreign
from steersman_common.backups import savedobjects as objects
from steersman_common.backups.savedobjects import core_kind, group_and_kind
from steersman_common.text.shell import shell_join
from steersman_common.wellknown import (
    BOOTSTRAPPING_LABEL,
    HELM_RELEASE_NAME,
    HELM_RELEASE_NAMESPACE,
    RANCHER_OWNER_KIND,
)
from steersman_storage.backup.restoring import helm
from steersman_storage.backup.restoring.writer import is_blank_default_account

SYSTEM_NAMESPACES: Final = ("kube-system", "kube-public", "kube-node-lease")
COMPONENT_NAMESPACE: Final = re.compile(
    r"kube-flannel|kube-vip|local-path-storage|(metallb|longhorn|traefik|cilium|openebs)(-system)?|ingress(-nginx)?"
    r"|calico-.*|tigera-operator|rook-ceph|system-upgrade|cattle-.*|container-registry"
)
GITOPS_NAMESPACES: Final = ("flux-system", "argocd", "argo-cd")
COMPONENT_GROUP: Final = re.compile(
    r"(.*\.)?(cattle\.io|traefik\.io|containo\.us|metallb\.io|longhorn\.io|cilium\.io|projectcalico\.org"
    r"|snapshot\.storage\.k8s\.io)"
)
PLUGIN_PATH: Final = re.compile(r"/plugins_registry|/cni/")  # mounted by CSI drivers and CNI plug-ins
HELM_GROUP: Final = "helm.cattle.io"
BINDINGS: Final = ("RoleBinding", "ClusterRoleBinding")
NEVER_MOVED: Final = (
    "Node",
    "CSINode",
    "VolumeAttachment",
    "CSIStorageCapacity",
    "CertificateSigningRequest",
    "FlowSchema",
)


def choose_namespaces(plan: Plan) -> None:
    """Fill in the plan's namespaces. Raises MigrationError."""
    available = {name(document): document for document in plan.source.of_kind("Namespace")}
    for chosen in dict.fromkeys(plan.options.namespaces or available):
        if chosen not in available:
            raise MigrationError(f'the source has no namespace "{chosen}". It has: {", ".join(available)}')
        document, objection = available[chosen], _objection(plan.source, chosen)
        if plan.options.excludes(document):
            plan.note(Level.LEFT_OUT, document, "excluded")
        elif objection and not plan.options.namespaces:
            contents = plan.source.of_kind("Deployment", "StatefulSet", "DaemonSet", "CronJob", CLAIM)
            names = ", ".join(objects.display_name(item) for item in contents if namespace(item) == chosen)
            plan.note(Level.LEFT_OUT, document, objection + (f" ({names})" if names else ""))
        elif chosen in SYSTEM_NAMESPACES:
            raise MigrationError(f"{chosen} cannot be migrated: {objection}. Install your own add-ons from it again")
        elif _is_complete(plan, chosen):
            plan.completed.append(chosen)
        else:
            plan.namespaces.append(chosen)
            if objection:
                plan.note(Level.WARNING, document, f"{objection}. It moves only because you named it")


def _is_complete(plan: Plan, chosen: str) -> bool:
    """Whether an earlier run has migrated all that this run asks for in a namespace, and its claims are still here."""
    record = annotations_of(plan.target.find("Namespace", chosen))
    if record.get(COMPLETED) != plan.source.cluster_uid:
        return False
    earlier = Options(exclude=tuple(record.get(EXCLUDED, "").splitlines()))
    return not any(
        earlier.excludes(document) and not plan.options.excludes(document)
        for document in objects.restorable(plan.source.objects, chosen)
    ) and all(
        annotations_of(plan.target.find(CLAIM, name(claim), chosen)).get(MIGRATED_FROM) == plan.source.cluster_uid
        for claim in claims_with_data(plan, chosen)
    )


def claims_with_data(plan: Plan, chosen: str) -> list[Document]:
    """The source's claims in a namespace whose data the user asks for."""
    return [
        claim
        for claim in plan.source.of_kind(CLAIM)
        if namespace(claim) == chosen and claim["status"]["phase"] == "Bound"
        if not plan.options.excludes(claim) and not objects.is_ephemeral_claim(claim)
    ]


def _objection(source: Inventory, chosen: str) -> str:
    """Return why a namespace should not be migrated by default, or ""."""
    if chosen in GITOPS_NAMESPACES:
        return "its GitOps controller would also deploy the applications whose data is not here yet"
    has_plugin = any(
        PLUGIN_PATH.search(volume.get("hostPath", {}).get("path", ""))
        for daemon_set in source.of_kind("DaemonSet")
        if namespace(daemon_set) == chosen
        for volume in volumes_of(daemon_set)
    )
    if has_plugin or chosen in SYSTEM_NAMESPACES or COMPONENT_NAMESPACE.fullmatch(chosen):
        return "it holds the source cluster's own components"
    return ""


def select_objects(plan: Plan) -> None:
    """Fill in the plan's objects."""
    source = plan.source
    for chosen in plan.namespaces:
        _add(plan, [source.find("Namespace", chosen), *objects.restorable(source.objects, chosen)])
        _add(plan, objects.cluster_wide_dependencies(source.objects, chosen))
    _add(plan, _in_other_namespaces(plan))
    for binding in plan.of_kind(*BINDINGS):
        _add(plan, _roles_of(source, binding))
    for binding in plan.of_kind("ClusterRoleBinding"):
        subjects = ", ".join(
            f"{s['kind']} {s.get('namespace', '')}/{s['name']}".replace(" /", " ")
            for s in binding.get("subjects") or ()
        )
        plan.note(Level.WARNING, binding, f"grants {binding['roleRef']['name']} in this whole cluster to {subjects}")
    _select_custom_resources(plan)
    documents = list(plan.objects.values())
    _add(plan, objects.prerequisites(source.objects, documents))
    for class_name in sorted(set(objects.field_values(documents, "runtimeClassName"))):
        if runtime_class := source.find("RuntimeClass", class_name):
            _add(plan, [runtime_class])
            plan.note(Level.WARNING, runtime_class, f"the nodes here need the runtime {runtime_class['handler']}")
    for document in source.objects:
        if group_and_kind(document) == (HELM_GROUP, "HelmChart"):
            _describe_chart(plan, document)
    _report_releases_without_records(plan)


def _add(plan: Plan, documents: Iterable[Document]) -> None:
    for document in documents:
        if uid(document) in plan.objects or _is_generated(plan, document):
            continue
        if plan.options.excludes(document):
            consequence = ". Its data is not copied, and a StatefulSet would start with an empty volume"
            plan.drop(Level.LEFT_OUT, document, "excluded" + (consequence if core_kind(document) == CLAIM else ""))
        else:
            plan.objects[uid(document)] = copy.deepcopy(document)


def _is_generated(plan: Plan, document: Document) -> bool:
    """Whether the target cluster has its own version of an object, or only the source's own components use it."""
    kind, owners = core_kind(document), {owner["kind"] for owner in document["metadata"].get("ownerReferences", ())}
    if kind == "CustomResourceDefinition":
        return (document["spec"]["group"], document["spec"]["names"]["kind"]) in plan.served and not plan.target.find(
            kind, name(document)
        )
    return (
        kind in NEVER_MOVED
        or group_and_kind(document)[0] == HELM_GROUP
        or "HelmChart" in owners
        or annotations_of(document).get(RANCHER_OWNER_KIND, "").startswith(HELM_GROUP)
        or (not kind and not owners.isdisjoint(("Pod", "Node")))
        or (kind in ("Service", "Endpoints", "EndpointSlice") and key(document) == "default/kubernetes")
        or (kind == "PriorityClass" and name(document).startswith("system-"))
        or labels_of(document).get(BOOTSTRAPPING_LABEL) == "rbac-defaults"
        or is_blank_default_account(document)
    )


def _in_other_namespaces(plan: Plan) -> Iterator[Document]:
    """The applications' roles in kube-system. Their other objects outside the chosen namespaces are reported."""
    for document in plan.source.objects:
        if namespace(document) in ("", *plan.namespaces, *plan.completed) or objects.controller_of(document):
            continue
        users = {annotations_of(document).get(HELM_RELEASE_NAMESPACE, "")}
        if core_kind(document) == "RoleBinding":
            users.update(objects.field_values(document.get("subjects"), "namespace"))
        for user in sorted(users.intersection(plan.namespaces)):
            if namespace(document) == "kube-system" and core_kind(document) in ("Role", "RoleBinding"):
                yield document
            else:
                plan.note(Level.WARNING, document, f"stays in the source, but an application in {user} may need it")


def _roles_of(source: Inventory, binding: Document) -> Iterator[Document]:
    """A binding's role, and the roles that are aggregated into it."""
    kind = binding["roleRef"]["kind"]
    if role := source.find(kind, binding["roleRef"]["name"], namespace(binding) if kind == "Role" else ""):
        yield role
    if BOOTSTRAPPING_LABEL not in labels_of(role):
        for selector in role.get("aggregationRule", {}).get("clusterRoleSelectors", ()):
            if required := selector.get("matchLabels"):
                yield from (
                    part for part in source.of_kind("ClusterRole") if required.items() <= labels_of(part).items()
                )


def _namespaces_with_access(source: Inventory, *verbs: str) -> dict[str, set[str]]:
    """Map each API group to the namespaces whose ServiceAccounts may use one of these verbs on it.

    The group's controller runs in one of those namespaces.
    """
    access = defaultdict[str, set[str]](set)
    for binding in source.of_kind(*BINDINGS):
        for role in _roles_of(source, binding):
            if BOOTSTRAPPING_LABEL in labels_of(role):
                continue
            for rule in role.get("rules") or ():
                if {"*", *verbs} & set(rule["verbs"]):
                    for group in rule.get("apiGroups", ()):
                        access[group].update(objects.field_values(binding.get("subjects"), "namespace"))
    return access


def _select_custom_resources(plan: Plan) -> None:
    """Add the definitions and cluster-wide resources of operators that move. Report resources that lose their operator."""
    source, moving = plan.source, {*plan.namespaces}
    watchers, writers = _namespaces_with_access(source, "watch"), _namespaces_with_access(source, "update", "patch")
    for definition in source.of_kind("CustomResourceDefinition"):
        group, kind = definition["spec"]["group"], definition["spec"]["names"]["kind"]
        is_component = bool(COMPONENT_GROUP.fullmatch(group))
        controllers = writers[group] or watchers[group]
        if is_component:  # dashboards also watch these groups, so count only component namespaces
            controllers = set(filter(COMPONENT_NAMESPACE.fullmatch, watchers[group]))
        instances = [document for document in source.objects if group_and_kind(document) == (group, kind)]
        if controllers & moving:
            _add(plan, [definition, *(document for document in instances if not namespace(document))])
            continue
        installed = plan.target.find("CustomResourceDefinition", name(definition))
        is_ours = MIGRATED_FROM in annotations_of(installed) and controllers.isdisjoint(plan.completed)
        if (group, kind) in plan.served and not is_ours:
            continue
        for document in (document for document in instances if uid(document) in plan.objects):
            if is_component:
                finding = foreign.review_kind(document["apiVersion"], kind)
                reason = finding.message if finding else f"nothing here implements {group}"
                plan.drop(Level.PROBLEM, document, f"is left out: {reason}")
            elif controllers:
                locations = " or ".join(sorted(controllers))
                plan.note(
                    Level.PROBLEM,
                    document,
                    f"has no effect without its operator in the namespace {locations}. Migrate or install the operator too",
                )
            else:
                plan.note(Level.WARNING, document, f"no operator for {group} was found. Make sure that one runs here")


def _report_releases_without_records(plan: Plan) -> None:
    """Report Helm releases whose records stay behind. Flux stores them in the namespace of the HelmRelease."""
    locations = defaultdict[str, set[str]](set)
    for record in plan.source.of_kind("Secret", "ConfigMap"):
        locations[helm.release_name(record)].add(namespace(record))
    releases = {
        (release, annotations_of(document).get(HELM_RELEASE_NAMESPACE, "")): document
        for document in plan.objects.values()
        if (release := annotations_of(document).get(HELM_RELEASE_NAME))
    }
    for (release, target), document in releases.items():
        staying = sorted(locations[release] - {*plan.namespaces, *plan.completed})
        if staying and target not in locations[release]:
            values = shell_join(["helm", "get", "values", release, "-n", staying[0], "-o", "yaml"])
            install = shell_join(["helm", "install", release, "CHART", "-n", target, "-f", "VALUES"])
            plan.note(
                Level.WARNING,
                document,
                f"moves without its Helm release {release}, whose records are in {' or '.join(staying)}. Let Flux "
                f"install the release here, or save the source's `{values}` and run `{install}`",
            )


def _describe_chart(plan: Plan, chart: Document) -> None:
    """Report what happens to a k3s HelmChart.

    k3s installs a HelmChart with Helm, so the release's records exist, and move like any other Secret.
    """
    spec = chart.get("spec", {})
    target = spec.get("targetNamespace") or namespace(chart)
    if target not in plan.namespaces or plan.options.excludes(chart):
        if namespace(chart) in plan.namespaces or target in plan.namespaces:
            plan.note(Level.LEFT_OUT, chart, f"its release moves with the namespace {target}")
        return
    records = plan.source.of_kind("Secret", "ConfigMap")
    is_installed = any((namespace(record), helm.release_name(record)) == (target, name(chart)) for record in records)
    flags = [f"--{flag}={spec[flag]}" for flag in ("repo", "version") if spec.get(flag)]
    reference = spec.get("chart", "") if not spec.get("chartContent") and "%{" not in spec.get("chart", "") else "CHART"
    arguments = [name(chart), reference, "-n", target, *flags]
    if is_installed:
        plan.note(
            Level.TRANSLATED,
            chart,
            f"becomes an ordinary release: helm upgrade {shell_join(arguments)} --reset-then-reuse-values",
        )
    else:
        plan.note(
            Level.PROBLEM,
            chart,
            f"k3s has not installed it. Install it with its values: helm install {shell_join(arguments)}",
        )
