"""RBAC in a cluster: who is bound to what, how fresh it is, and what nobody may grant."""

from __future__ import annotations

from typing import Any

import pytest

from steersman import ApiError
from steersman_control.api.authorization import Access
from steersman_control.ca.identity import Caller
from steersman_control.store.interface import Put, Txn
from steersman_control.store.watch import BUFFER_EVENTS

USER, GROUP_SUBJECT = {"kind": "User", "name": "ann"}, {"kind": "Group", "name": "dev"}
ACCOUNT = {"kind": "ServiceAccount", "namespace": "ops", "name": "bot"}
LIST_PODS = Access("list", "", "pods", "default")


def may(api: Any, caller: Caller, access: Access = LIST_PODS) -> bool:
    return api.context.authorizer.refusal(caller, access) is None


@pytest.mark.parametrize(
    ("subject", "caller"),
    [
        (USER, ("ann",)),
        (GROUP_SUBJECT, ("bob", "dev")),
        (ACCOUNT, ("system:serviceaccount:ops:bot", "system:serviceaccounts")),
    ],
)
async def test_users_groups_and_accounts_have_the_rules_of_their_roles(people, api, subject, caller):
    await people.role("read", "get list", "pods")
    await people.bind("read", "ClusterRole/read", subject, namespace="default")
    who = people.caller(*caller)
    assert may(api, who)
    assert not may(api, who, LIST_PODS._replace(namespace="elsewhere"))
    assert not may(api, who, LIST_PODS._replace(namespace=""))
    assert not may(api, who, LIST_PODS._replace(verb="watch"))
    assert not may(api, people.caller("stranger"))


async def test_an_account_without_a_namespace_is_one_of_the_bindings_own(people, api):
    await people.role("read", "list", "pods")
    await people.bind("read", "ClusterRole/read", {"kind": "ServiceAccount", "name": "bot"}, namespace="default")
    assert may(api, people.caller("system:serviceaccount:default:bot"))
    assert not may(api, people.caller("system:serviceaccount:ops:bot"))


async def test_a_cluster_binding_reaches_every_namespace_and_the_cluster(people, api):
    await people.role("read", "list", "pods nodes")
    await people.bind("read", "ClusterRole/read", USER)
    ann = people.caller("ann")
    assert may(api, ann)
    assert may(api, ann, LIST_PODS._replace(namespace=""))
    assert may(api, ann, Access("list", "", "nodes"))


async def test_every_change_of_roles_is_in_force_at_the_next_decision(people, api):
    ann = people.caller("ann")
    assert not may(api, ann)
    await people.bind("read", "Role/read", USER, namespace="default")
    assert not may(api, ann)
    assert 'RBAC: role.rbac.authorization.k8s.io "read" not found' in api.context.authorizer.refusal(ann, LIST_PODS)
    await people.role("read", "list", "pods", "default")
    assert may(api, ann)
    await api.client.patch("roles", "read", {"rules": []}, "default", format="merge")
    assert not may(api, ann)
    await api.client.patch(
        "roles", "read", {"rules": [{"apiGroups": [""], "resources": ["*"], "verbs": ["*"]}]}, "default", format="merge"
    )
    assert may(api, ann)
    await api.client.delete("rolebindings", "read", "default")
    assert not may(api, ann)


async def test_more_changes_than_a_watch_holds_lose_none(people, api):
    ann, developer = people.caller("ann"), people.caller("bob", "dev")
    await people.role("read", "list", "pods")
    await people.bind("removed", "ClusterRole/read", GROUP_SUBJECT)
    assert (may(api, ann), may(api, developer)) == (False, True)
    key = "/rbac.authorization.k8s.io/clusterroles/read"
    kv = await api.store.get(key)
    await api.store.commit([Txn((Put(key, kv.value),))] * (BUFFER_EVENTS + 1))
    await people.bind("read", "ClusterRole/read", USER)
    await api.client.delete("clusterrolebindings", "removed")
    assert (may(api, ann), may(api, developer)) == (True, False)


async def test_handlers_ask(people, api):
    await people.role("read", "get list", "configmaps", "default", resourceNames=["mine"])
    await people.bind("read", "Role/read", USER, namespace="default")
    await api.config_map("mine")
    await api.config_map("other")
    client = people.client("ann")
    assert (await client.get("configmaps", "mine"))["metadata"]["name"] == "mine"
    for refused in (
        client.get("configmaps", "other"),
        client.list("configmaps", "default"),
        client.delete("configmaps", "mine"),
    ):
        with pytest.raises(ApiError) as error:
            await refused
        assert error.value.reason == "Forbidden"
    # A list of one name is a read of it.
    listed = await client.list("configmaps", "default", fields="metadata.name=mine")
    assert [item["metadata"]["name"] for item in listed] == ["mine"]


# --- nobody grants what they do not hold ---


async def _limited(people) -> Any:
    """A client of someone who may write roles and bindings, and read pods."""
    await people.write(
        "ClusterRole",
        "limited",
        rules=[
            {"apiGroups": ["rbac.authorization.k8s.io"], "resources": ["*"], "verbs": ["create", "update", "patch"]},
            {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list"]},
        ],
    )
    await people.bind("limited", "ClusterRole/limited", USER)
    return people.client("ann")


def rules(verbs: str, resources: str) -> list[dict[str, Any]]:
    return [{"apiGroups": [""], "resources": resources.split(), "verbs": verbs.split()}]


async def test_a_role_may_hold_what_its_writer_holds(people):
    ann = await _limited(people)
    await people.write("Role", "mine", "default", by=ann, rules=rules("get list", "pods"))
    with pytest.raises(ApiError) as refused:
        await people.write("Role", "more", "default", by=ann, rules=rules("get delete", "pods secrets"))
    assert (refused.value.code, refused.value.message) == (
        403,
        (
            'roles.rbac.authorization.k8s.io "more" is forbidden: user "ann" (groups=["system:authenticated"]) is attempting '
            "to grant RBAC permissions not currently held:\n"
            '{APIGroups:[""], Resources:["pods"], Verbs:["delete"]}\n'
            '{APIGroups:[""], Resources:["secrets"], Verbs:["delete" "get"]}'
        ),
    )
    with pytest.raises(ApiError, match="permissions not currently held"):
        await ann.patch("roles", "mine", {"rules": rules("*", "pods")}, "default", format="merge")


async def test_a_binding_may_give_what_its_writer_holds(people):
    ann = await _limited(people)
    await people.role("secrets", "get", "secrets")
    await people.role("pods", "get", "pods")
    await people.write(
        "RoleBinding", "a", "default", by=ann, roleRef={"kind": "ClusterRole", "name": "pods"}, subjects=[USER]
    )
    with pytest.raises(ApiError) as refused:
        await people.write(
            "RoleBinding", "b", "default", by=ann, roleRef={"kind": "ClusterRole", "name": "secrets"}, subjects=[USER]
        )
    assert "not currently held" in refused.value.message
    with pytest.raises(ApiError) as missing:
        await people.write(
            "RoleBinding", "c", "default", by=ann, roleRef={"kind": "Role", "name": "absent"}, subjects=[USER]
        )
    assert missing.value.reason == "NotFound"


async def test_changing_finalizers_is_exempt_only_if_nothing_else_changes(people):
    ann = await _limited(people)
    await people.role("secrets", "get", "secrets", "default")
    finalizer = {"metadata": {"finalizers": ["example.com/keep"]}}
    with pytest.raises(ApiError, match="permissions not currently held"):
        await ann.patch("roles", "secrets", finalizer | {"rules": rules("*", "secrets")}, "default", format="merge")
    labelled = {"metadata": finalizer["metadata"] | {"labels": {"a": "b"}}}  # aggregation selects roles by label
    with pytest.raises(ApiError, match="permissions not currently held"):
        await ann.patch("roles", "secrets", labelled, "default", format="merge")
    await ann.patch("roles", "secrets", finalizer, "default", format="merge")


async def test_the_verbs_escalate_and_bind_allow_more(people):
    ann = await _limited(people)
    await people.role("secrets", "get", "secrets")
    rbac = {"apiGroups": ["rbac.authorization.k8s.io"]}
    extra = [
        {**rbac, "resources": ["roles"], "verbs": ["escalate"]},
        {**rbac, "resources": ["clusterroles"], "verbs": ["bind"], "resourceNames": ["secrets"]},
    ]
    await people.write("ClusterRole", "extra", rules=extra)
    await people.bind("extra", "ClusterRole/extra", USER)
    await people.write("Role", "more", "default", by=ann, rules=rules("get", "secrets"))
    await people.write(
        "RoleBinding", "b", "default", by=ann, roleRef={"kind": "ClusterRole", "name": "secrets"}, subjects=[USER]
    )
    with pytest.raises(ApiError, match="permissions not currently held"):  # the cluster's roles were not named
        await people.write("ClusterRole", "more", by=ann, rules=rules("get", "secrets"))


async def test_an_aggregation_rule_needs_every_right(people):
    ann = await _limited(people)
    selector = {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}
    with pytest.raises(ApiError) as refused:
        await people.write("ClusterRole", "all", by=ann, aggregationRule=selector)
    assert "must have cluster-admin privileges to use the aggregationRule" in refused.value.message
    await people.write("ClusterRole", "all", aggregationRule=selector)
    removal = {"aggregationRule": None, "metadata": {"finalizers": ["example.com/keep"]}}
    with pytest.raises(ApiError, match="to use the aggregationRule"):
        await ann.patch("clusterroles", "all", removal, format="merge")


async def test_a_binding_is_never_turned_to_another_role(people, api):
    await people.role("one", "get", "pods")
    await people.role("two", "get", "pods")
    await people.bind("b", "ClusterRole/one", USER)
    with pytest.raises(ApiError) as refused:
        await api.client.patch("clusterrolebindings", "b", {"roleRef": {"name": "two"}}, format="merge")
    assert (refused.value.code, "cannot change roleRef" in refused.value.message) == (422, True)


async def test_what_may_be_done_can_be_listed(people, api):
    await people.role("read", "get", "pods")
    await people.bind("read", "ClusterRole/read", USER, namespace="default")
    await people.bind("gone", "ClusterRole/gone", USER, namespace="default")
    found = api.context.authorizer.rules_of(people.caller("ann"), "default")
    assert [(one.verbs, one.resources) for one in found.resources] == [(("get",), ("pods",))]
    assert found.incomplete
    assert '"gone" not found' in found.problem
    assert api.context.authorizer.rules_of(api.admin, "default").resources[0].verbs == ("*",)


async def test_what_administrators_may_do_is_listed_once_though_a_role_says_it_too(people, api):
    await people.write("ClusterRole", "all", rules=[{"nonResourceURLs": ["*"], "verbs": ["*"]}])
    await people.bind("all", "ClusterRole/all", {"kind": "Group", "name": "system:masters"})
    assert len(api.context.authorizer.rules_of(api.admin, "default").paths) == 1


async def test_a_role_with_too_many_combinations_is_refused_without_listing_them(people):
    ann = await _limited(people)
    names = [f"a{number}" for number in range(1000)]
    rule = dict.fromkeys(("apiGroups", "resources", "resourceNames", "verbs"), names)
    with pytest.raises(ApiError, match="grants 1000000000000 combinations"):
        await people.write("Role", "huge", "default", by=ann, rules=[rule])
