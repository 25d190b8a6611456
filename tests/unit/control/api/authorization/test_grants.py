"""The scope of a grant: its namespace, its role, the trash, and what is left of it after a change."""

from __future__ import annotations

import pytest

from steersman import ApiError
from steersman_common.volumes import trash
from steersman_control.api.authorization import Access, escalation
from steersman_control.api.authorization.access import denied
from steersman_control.api.authorization.rules import Rule, rights_in
from steersman_control.api.authorization.trash import access_to_claims
from steersman_control.ca.identity import NODES
from steersman_control.registry import REGISTRY
from steersman_control.registry.kinds.rbac import GROUP

ANN = {"kind": "User", "name": "ann"}
SECRETS = [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}]
GET_SECRET = Access("get", "", "secrets", "default")


@pytest.fixture
def refusal(api, people):
    """Return the message with which Ann's write of a role or a binding is refused, or None."""

    def write(kind, namespace="", name="new", old=None, metadata=None, **parts):
        document = {"metadata": {"name": name, "namespace": namespace, **(metadata or {})}, **parts}
        error = escalation.refusal(
            api.context.authorizer, people.caller("ann"), REGISTRY.find(kind=kind), document, old
        )
        return error and error.message

    return write


async def test_a_permission_in_a_namespace_can_be_granted_only_there(people, refusal):
    await people.role("secrets", "get", "secrets")
    await people.bind("secrets", "ClusterRole/secrets", ANN, namespace="default")
    reference = {"kind": "ClusterRole", "name": "secrets"}
    assert refusal("Role", "default", rules=SECRETS) is None
    assert refusal("RoleBinding", "default", roleRef=reference) is None
    assert refusal("Role", "other", rules=SECRETS)
    assert refusal("RoleBinding", "other", roleRef=reference)
    assert refusal("ClusterRole", "default", rules=SECRETS)
    assert refusal("ClusterRoleBinding", "default", roleRef=reference)


async def test_escalate_and_bind_are_limited_to_their_names_and_their_namespace(api, people, refusal):
    await api.namespace("other")
    await people.role("admin", "escalate bind", "roles", "default", apiGroups=[GROUP], resourceNames=["a"])
    await people.bind("admin", "Role/admin", ANN, namespace="default")
    for namespace, name in (("default", "a"), ("default", "b"), ("other", "a")):
        await people.role(name, "get", "secrets", namespace)
        is_allowed = (namespace, name) == ("default", "a")
        assert (refusal("Role", namespace, name, rules=SECRETS) is None) == is_allowed
        binding = refusal("RoleBinding", namespace, roleRef={"kind": "Role", "name": name})
        assert binding is None if is_allowed else "not currently held" in binding


@pytest.mark.parametrize(("kind", "plural"), [("Role", "roles"), ("ClusterRole", "clusterroles")])
async def test_a_binding_to_a_missing_role_names_the_role(refusal, kind, plural):
    assert refusal("RoleBinding", "default", roleRef={"kind": kind, "name": "a"}) == f'{plural}.{GROUP} "a" not found'


@pytest.mark.parametrize("reference", [{"kind": "Pod", "name": "a"}, {"kind": "Role"}])
async def test_an_invalid_role_reference_is_left_to_validation(refusal, reference):
    assert refusal("RoleBinding", "default", roleRef=reference) is None


async def test_a_list_of_verbs_is_not_enough_for_an_aggregation_rule(people, refusal):
    aggregation = {"clusterRoleSelectors": [{}]}
    verbs = ["get", "list", "watch", "create", "update", "patch", "delete"]
    await people.write("ClusterRole", "a", rules=[{"apiGroups": ["*"], "resources": ["*"], "verbs": verbs}])
    await people.bind("a", "ClusterRole/a", ANN)
    assert refusal("ClusterRole", aggregationRule=aggregation) == (
        f'clusterroles.{GROUP} "new" is forbidden: must have cluster-admin privileges to use the aggregationRule'
    )


@pytest.mark.parametrize("field", ["finalizers", "ownerReferences"])
async def test_the_garbage_collectors_changes_grant_nothing(refusal, field):
    old = {"metadata": {"name": "new", "namespace": "", "resourceVersion": "1", "managedFields": []}, "rules": SECRETS}
    change = {field: ["x"], "resourceVersion": "2", "managedFields": [{}]}
    assert refusal("ClusterRole", old=old, metadata=change, rules=SECRETS) is None


async def test_a_refused_grant_mentions_the_writers_missing_roles(people, refusal):
    await people.bind("a", "ClusterRole/a", ANN)
    assert refusal("Role", "default", rules=SECRETS).endswith(
        f'; resolution errors: [clusterrole.{GROUP} "a" not found]'
    )


async def test_missing_roles_are_named_only_in_their_namespace(api, people):
    await people.bind("a", "ClusterRole/a", ANN)
    await people.bind("b", "Role/b", ANN, namespace="default")
    cluster_wide = f'clusterrole.{GROUP} "a" not found'
    ask = api.context.authorizer.refusal
    assert ask(people.caller("ann"), GET_SECRET) == f'RBAC: [{cluster_wide}, role.{GROUP} "b" not found]'
    assert ask(people.caller("ann"), GET_SECRET._replace(namespace="")) == f"RBAC: {cluster_wide}"


async def test_an_agents_refusal_has_the_reasons_of_both_authorizers(api, people):
    await people.bind("a", "ClusterRole/a", {"kind": "Group", "name": NODES})
    reason = api.context.authorizer.refusal(people.caller("system:node:n1", NODES), GET_SECRET)
    assert reason == f'No Object name found\nRBAC: clusterrole.{GROUP} "a" not found'


async def test_deleting_a_role_or_one_of_two_bindings_takes_away_only_its_own_rules(api, people):
    def readable():
        accesses = [GET_SECRET._replace(resource=name) for name in ("secrets", "pods")]
        return [one.resource for one in accesses if api.context.authorizer.refusal(people.caller("ann"), one) is None]

    for name in ("secrets", "pods"):
        await people.role(name, "get", name)
        await people.bind(name, f"ClusterRole/{name}", ANN)
    assert readable() == ["secrets", "pods"]
    await api.client.delete("clusterrolebindings", "secrets")
    assert readable() == ["pods"]
    await api.client.delete("clusterroles", "pods")
    assert readable() == []


@pytest.mark.parametrize(
    ("rule", "count"),
    [
        (Rule(("get", "list"), ("", "apps", "batch"), ("a", "b")), 12),
        (Rule(("get",), ("",), ("a",), ("x", "y")), 2),
        (Rule(("get", "put"), non_resource_urls=("/a", "/b", "/c")), 6),
    ],
)
def test_a_rule_counts_each_combination(rule, count):
    assert rights_in(rule) == count


def test_a_rule_is_printed_as_kubernetes_prints_it():
    assert str(Rule(("get",), ("",), ("pods",), ("a",), ("/b",))) == (
        '{APIGroups:[""], Resources:["pods"], NonResourceURLs:["/b"], ResourceNames:["a"], Verbs:["get"]}'
    )


def test_a_refused_path_is_named(people):
    error = denied(people.caller("ann"), Access("get", path="/metrics"), "why")
    assert (error.code, error.message) == (403, 'forbidden: User "ann" cannot get path "/metrics": why')


async def test_a_namespaces_claims_give_access_to_its_own_trash_only(api, people):
    uid = (await api.client.get("namespaces", "default"))["metadata"]["uid"]
    volume = {"spec": {"capacity": {"storage": "1Gi"}, "local": {"path": "/a"}}}
    for name, owner in (("mine", uid), ("earlier", "another uid")):
        spec = {"namespace": "default", "namespaceUID": owner, "volumeUID": "1", "volume": volume}
        document = {"apiVersion": f"{trash.GROUP}/v1", "kind": "TrashedVolume", "metadata": {"name": name}}
        await api.client.create(document | {"spec": spec | {"expirationTime": "2026-01-01T00:00:00Z"}})

    def stands_for(verb, name="", subresource="", **selector):
        fields = tuple((f"spec.{key}", value) for key, value in selector.items())
        return access_to_claims(
            api.store, Access(verb, trash.GROUP, "trashedvolumes", "", name, subresource, "", fields)
        )

    claims = Access("list", "", "persistentvolumeclaims", "default")
    assert stands_for("list", namespace="default", namespaceUID=uid) == claims
    assert stands_for("delete", "mine") == claims._replace(verb="delete")
    assert not any(
        [
            stands_for("list"),
            stands_for("list", namespace="default"),
            stands_for("watch", namespace="default", namespaceUID=uid),
            stands_for("delete", "earlier"),
            stands_for("delete", "missing"),
            stands_for("delete", "mine", "status"),
            stands_for("patch", "mine"),
        ]
    )
    deletion = Access("delete", trash.GROUP, "trashedvolumes", "", "mine")
    await people.role("claims", "delete", "persistentvolumeclaims", "default")
    await people.bind("claims", "Role/claims", ANN, namespace="default")
    assert [api.context.authorizer.refusal(people.caller(name), deletion) for name in ("ann", "bob")] == [None, ""]


def role(name, **parts):
    return {"apiVersion": f"{GROUP}/v1", "kind": "ClusterRole", "metadata": {"name": name}, **parts}


@pytest.fixture
async def ann(people):
    """A client that may write roles, and holds no other permission."""
    await people.role("writer", "create update patch", "clusterroles", apiGroups=[GROUP])
    await people.bind("writer", "ClusterRole/writer", ANN)
    return people.client("ann")


async def test_a_write_that_changes_nothing_grants_nothing(people, ann):
    stored = await people.role("secrets", "get", "secrets")
    assert await ann.update(stored) == stored
    with pytest.raises(ApiError, match="not currently held"):
        await ann.patch("clusterroles", "secrets", {"metadata": {"labels": {"a": "b"}}})


async def test_escalate_with_a_name_covers_an_apply_but_not_a_create(people, ann):
    await people.role("escalate", "escalate", "clusterroles", apiGroups=[GROUP], resourceNames=["a"])
    await people.bind("escalate", "ClusterRole/escalate", ANN)
    with pytest.raises(ApiError, match="not currently held"):
        await ann.create(role("a", rules=SECRETS))
    await ann.apply(role("a", rules=SECRETS))


async def test_a_trust_bundle_of_a_signer_needs_the_verb_attest(api, people):
    bundles = REGISTRY.find(kind="ClusterTrustBundle")

    def write(signer):
        document = {"metadata": {"name": "a"}, "spec": {"signerName": signer}}
        api.context.require_grant(people.caller("ann"), bundles, document, None)

    await people.role("attest", "attest", "signers", apiGroups=[bundles.group], resourceNames=["example.com/*"])
    await people.bind("attest", "ClusterRole/attest", ANN)
    write("")
    write("example.com/a")
    with pytest.raises(ApiError, match="not permitted to attest for signerName"):
        write("example.org/a")
