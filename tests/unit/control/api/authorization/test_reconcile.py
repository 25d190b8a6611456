"""The form of the default roles and bindings, and their repair, as in Kubernetes' auto-reconciliation."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from steersman import ApiError
from steersman_control.api.authorization import default_roles, reconcile

RBAC = "rbac.authorization.k8s.io"
LABELS = {"kubernetes.io/bootstrapping": "rbac-defaults"}
ANNOTATIONS = {"rbac.authorization.kubernetes.io/autoupdate": "true"}
SELECTOR = {"matchLabels": {f"{RBAC}/aggregate-to-view": "true"}}
LOCKING = "system::leader-locking-kube-scheduler"


@pytest.fixture(scope="module")
def defaults():
    return {(document["kind"], document["metadata"]["name"]): document for document in default_roles.documents()}


def document(kind, name, namespace="", **parts):
    metadata = {"name": name, "labels": LABELS, "annotations": ANNOTATIONS}
    if namespace:
        metadata["namespace"] = namespace
    return {"apiVersion": f"{RBAC}/v1", "kind": kind, "metadata": metadata, **parts}


def test_a_binding_has_kubernetes_form(defaults):
    assert defaults["ClusterRoleBinding", "cluster-admin"] == document(
        "ClusterRoleBinding",
        "cluster-admin",
        roleRef={"apiGroup": RBAC, "kind": "ClusterRole", "name": "cluster-admin"},
        subjects=[{"kind": "Group", "apiGroup": RBAC, "name": "system:masters"}],
    )
    assert defaults["RoleBinding", LOCKING] == document(
        "RoleBinding",
        LOCKING,
        "kube-system",
        roleRef={"apiGroup": RBAC, "kind": "Role", "name": LOCKING},
        subjects=[
            {"kind": "User", "apiGroup": RBAC, "name": "system:kube-scheduler"},
            {"kind": "ServiceAccount", "name": "kube-scheduler", "namespace": "kube-system"},
        ],
    )


def test_a_role_has_kubernetes_form(defaults):
    name = "extension-apiserver-authentication-reader"
    rule = {
        "verbs": ("get", "list", "watch"),
        "apiGroups": ("",),
        "resources": ("configmaps",),
        "resourceNames": ("extension-apiserver-authentication",),
    }
    assert defaults["Role", name] == document("Role", name, "kube-system", rules=[rule])
    (rule,) = defaults["ClusterRole", "system:certificates.k8s.io:kubelet-serving-approver"]["rules"]
    assert rule == {
        "verbs": ("approve",),
        "apiGroups": ("certificates.k8s.io",),
        "resources": ("signers",),
        "resourceNames": ("kubernetes.io/kubelet-serving",),
    }


def test_view_collects_its_rules_and_passes_them_on_to_edit(defaults):
    view = defaults["ClusterRole", "view"]
    assert view["aggregationRule"] == {"clusterRoleSelectors": [SELECTOR]}
    assert view["metadata"]["labels"] == LABELS | {f"{RBAC}/aggregate-to-edit": "true"}


def test_a_repair_restores_the_metadata_and_keeps_the_users_own():
    default = document("ClusterRole", "a")
    edited = default | {"metadata": {"name": "a", "uid": "1", "labels": {"a": "b"}, "annotations": {"c": "d"}}}
    assert reconcile.repaired(edited, default)["metadata"] == {
        "name": "a",
        "uid": "1",
        "labels": LABELS | {"a": "b"},
        "annotations": ANNOTATIONS | {"c": "d"},
    }


def test_a_repair_adds_the_default_selector_and_leaves_the_aggregated_rules():
    default = document("ClusterRole", "a", aggregationRule={"clusterRoleSelectors": [SELECTOR]})
    edited = document("ClusterRole", "a", aggregationRule={"clusterRoleSelectors": [{}]}, rules=[{"verbs": ["a"]}])
    repaired = reconcile.repaired(edited, default)
    assert repaired == edited | {"aggregationRule": {"clusterRoleSelectors": [{}, SELECTOR]}}
    assert reconcile.repaired(repaired, default) is None


def test_a_repair_keeps_added_subjects():
    default, edited = (document("RoleBinding", "a", subjects=[{"name": name}]) for name in ("default", "added"))
    assert reconcile.repaired(edited, default)["subjects"] == [{"name": "added"}, {"name": "default"}]


@pytest.fixture
def binding(monkeypatch):
    """The only default object."""
    only = document("RoleBinding", "a", "shop", roleRef={"apiGroup": RBAC, "kind": "Role", "name": "a"})
    monkeypatch.setattr(reconcile, "documents", lambda: [only])
    return only


@pytest.mark.parametrize("labels", [LABELS, {}])
async def test_a_binding_in_a_namespace_is_turned_back_to_its_role(api, binding, labels):
    await api.namespace("shop")
    metadata = {"name": "a", "namespace": "shop", "labels": labels}
    await api.client.create(binding | {"metadata": metadata, "roleRef": binding["roleRef"] | {"name": "b"}})
    await reconcile.ensure(api.client)
    assert (await api.client.get("rolebindings", "a", "shop"))["roleRef"] == binding["roleRef"]


async def test_a_default_that_is_refused_does_not_stop_the_start(api, binding):
    await reconcile.ensure(api.client)  # its namespace is missing
    assert not list(await api.client.list("rolebindings", ""))


@pytest.mark.parametrize(("reason", "is_raised"), [("ServiceUnavailable", True), ("Forbidden", False)])
async def test_a_repair_is_repeated_only_if_the_store_was_unavailable(api, binding, monkeypatch, reason, is_raised):
    await api.namespace("shop")
    await api.client.create(binding | {"metadata": {"name": "a", "namespace": "shop", "labels": LABELS}})
    monkeypatch.setattr(type(api.client), "update", AsyncMock(side_effect=ApiError(reason, "no")))
    try:
        await reconcile.ensure(api.client)
    except ApiError:
        assert is_raised
    else:
        assert not is_raised
