"""The roles that every cluster has: created, repaired, aggregated."""

from __future__ import annotations

import datetime as dt

import pytest

from steersman.types.meta import LabelSelector, ObjectMeta
from steersman_control.api.authorization import Access, default_roles, reconcile
from steersman_control.api.authorization.reconcile import ensure
from steersman_control.api.authorization.rules import allows
from steersman_control.ca.identity import ACCOUNT_PREFIX, AUTHENTICATED, Caller, member
from steersman_control.controllers.auth import clusterroleaggregation
from steersman_control.views.kinds import AggregationRule, ClusterRole

NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


async def _ensured(api):
    client = api.client_of(member("m"))
    await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}})
    await reconcile.ensure(client)
    return client


async def test_a_cluster_begins_with_them_and_a_second_start_changes_nothing(api):
    client = await _ensured(api)
    names = {role["metadata"]["name"] for role in await client.list("clusterroles")}
    assert {"cluster-admin", "admin", "edit", "view", "system:discovery", "system:node", "system:monitoring"} <= names
    revision = api.store.revision
    await reconcile.ensure(client)
    assert api.store.revision == revision
    anybody = Caller("anybody", frozenset((AUTHENTICATED,)))
    authorizer = api.context.authorizer
    assert authorizer.refusal(anybody, Access("get", path="/apis/apps/v1")) is None
    assert authorizer.refusal(anybody, Access("get", path="/metrics")) == ""
    review = Access("create", "authorization.k8s.io", "selfsubjectaccessreviews")
    assert authorizer.refusal(anybody, review) is None


async def test_what_was_taken_from_them_comes_back_and_what_was_added_stays(api):
    client = await _ensured(api)
    added = {"apiGroups": ["x.io"], "resources": ["things"], "verbs": ["get"]}
    await client.patch("clusterroles", "system:kube-dns", {"rules": [added]}, format="merge")
    await client.patch("clusterrolebindings", "system:discovery", {"subjects": None}, format="merge")
    await client.delete("clusterroles", "view")
    await reconcile.ensure(client)
    rules = (await client.get("clusterroles", "system:kube-dns"))["rules"]
    assert [rule["resources"] for rule in rules] == [["things"], ["endpoints", "services"]]
    subjects = (await client.get("clusterrolebindings", "system:discovery"))["subjects"]
    assert [subject["name"] for subject in subjects] == ["system:authenticated"]
    assert (await client.get("clusterroles", "view"))["aggregationRule"]


async def test_what_is_annotated_so_is_left_alone(api):
    client = await _ensured(api)
    mine = {"metadata": {"annotations": {default_roles.AUTOUPDATE: "false"}}, "rules": []}
    await client.patch("clusterroles", "system:kube-dns", mine, format="merge")
    await reconcile.ensure(client)
    assert not (await client.get("clusterroles", "system:kube-dns")).get("rules")


async def test_a_binding_to_another_role_is_recreated(api):
    client = await _ensured(api)
    found = dict(await client.get("clusterrolebindings", "system:discovery"))
    await client.delete("clusterrolebindings", "system:discovery")
    found["metadata"] = {"name": "system:discovery", "labels": found["metadata"]["labels"]}
    found["roleRef"] = {**found["roleRef"], "name": "cluster-admin"}
    await client.create(found)
    await reconcile.ensure(client)
    assert (await client.get("clusterrolebindings", "system:discovery"))["roleRef"]["name"] == "system:discovery"


async def test_accounts_of_kubernetes_own_controllers_may_what_their_controllers_do(api):
    await _ensured(api)

    def refusal(account: str, access: Access) -> str | None:
        return api.context.authorizer.refusal(Caller(f"{ACCOUNT_PREFIX}kube-system:{account}"), access)

    assert refusal("job-controller", Access("create", "", "pods", "default")) is None
    assert refusal("job-controller", Access("update", "batch", "jobs", "default", subresource="status")) is None
    assert refusal("job-controller", Access("get", "", "secrets", "default")) == ""
    assert refusal("token-cleaner", Access("delete", "", "secrets", "kube-system", "bootstrap-token-x")) is None
    assert refusal("token-cleaner", Access("delete", "", "secrets", "default", "mine")) == ""
    assert (
        refusal("horizontal-pod-autoscaler", Access("update", "apps", "deployments", "x", subresource="scale")) is None
    )


def test_every_binding_names_a_role_that_there_is():
    made = default_roles.documents()
    roles = {
        (one["kind"], one["metadata"].get("namespace", ""), one["metadata"]["name"])
        for one in made
        if "roleRef" not in one
    }
    for binding in made:
        if "roleRef" in binding:
            ref, home = binding["roleRef"], binding["metadata"].get("namespace", "")
            assert (ref["kind"], home, ref["name"]) in roles, binding


def test_no_role_of_people_reaches_nodes_or_roles_of_the_cluster():
    for name in ("view", "edit", "admin"):
        rules = default_roles.CLUSTER_ROLES[f"system:aggregate-to-{name}"]
        for access in (
            Access("create", "", "nodes"),
            Access("delete", "", "namespaces", name="x"),
            Access("update", "rbac.authorization.k8s.io", "clusterroles"),
            Access("escalate", "rbac.authorization.k8s.io", "roles", "default"),
        ):
            assert not any(allows(rule, access) for rule in rules), (name, access)
    assert not any(
        allows(rule, Access("get", "", "secrets")) for rule in default_roles.CLUSTER_ROLES["system:aggregate-to-view"]
    )


def _role(name: str, *rules: str, gathers: str = "", **labels: str) -> ClusterRole:
    return ClusterRole(
        metadata=ObjectMeta(name=name, uid=name, labels=labels),
        rules=tuple({"verbs": [rule]} for rule in rules),
        aggregation_rule=AggregationRule(cluster_role_selectors=(LabelSelector(match_labels={gathers: "true"}),))
        if gathers
        else None,
    )


def test_an_aggregated_role_has_the_rules_of_those_it_selects():
    sum_role = _role("sum", "old", gathers="in", **{"in": "true"})
    roles = (
        _role("b", "two", "one", **{"in": "true"}),
        sum_role,
        _role("a", "one", **{"in": "true"}),
        _role("c", "three"),
    )
    sources = clusterroleaggregation.sources_of(sum_role, roles)
    (patch,) = clusterroleaggregation.reconcile(clusterroleaggregation.View(sum_role, sources), NOW).intents
    assert patch.patch == {"rules": [{"verbs": ["one"]}, {"verbs": ["two"]}]}
    settled = _role("sum", "one", "two", gathers="in")
    sources = clusterroleaggregation.sources_of(settled, (*roles, settled))
    assert clusterroleaggregation.reconcile(clusterroleaggregation.View(settled, sources), NOW).intents == ()


@pytest.mark.parametrize(("autoupdate", "role"), [("true", "system:discovery"), ("false", "view")])
async def test_a_users_binding_with_a_default_name_is_replaced_unless_it_opts_out(api, people, autoupdate, role):
    await people.bind("system:discovery", "ClusterRole/view")
    annotations = {"rbac.authorization.kubernetes.io/autoupdate": autoupdate}
    await api.client.patch("clusterrolebindings", "system:discovery", {"metadata": {"annotations": annotations}})
    await ensure(api.client)
    assert (await api.client.get("clusterrolebindings", "system:discovery"))["roleRef"]["name"] == role


@pytest.mark.parametrize(("name", "verb"), [("view", "list"), ("edit", "create")])
@pytest.mark.parametrize("resource", ["events.events.k8s.io", "resourceclaims.resource.k8s.io"])
def test_user_facing_roles_cover_newer_api_groups(name, verb, resource):
    plural, _, group = resource.partition(".")
    rules = default_roles.CLUSTER_ROLES[f"system:aggregate-to-{name}"]
    assert any(allows(rule, Access(verb, group, plural, "default")) for rule in rules)
