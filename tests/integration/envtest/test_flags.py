"""The flags that public projects pass to envtest's kube-apiserver take effect."""

import json
from ipaddress import ip_address, ip_network

import pytest

from tests.support.envtest import ControlPlane, create, names
from tests.support.patience import wait_until

CORE = "/api/v1/namespaces/default"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
POD = {"containers": [{"name": "app", "image": "app"}]}


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("flags")


@pytest.fixture(scope="module")
def plane(assets, directory):
    (directory / "tokens").write_text("secret,tom,1,system:masters\n")
    (directory / "policy").write_text("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
    flags = {
        "advertise-address": "198.51.100.7",
        "audit-log-path": str(directory / "audit"),
        "audit-policy-file": str(directory / "policy"),
        "authorization-mode": "Node,RBAC",
        "disable-admission-plugins": "TaintNodesByCondition,ValidatingAdmissionPolicy",
        "enable-admission-plugins": "OwnerReferencesPermissionEnforcement",
        "event-ttl": "1m",
        "runtime-config": "batch/v1=false,apps/v1=false,autoscaling/v2=false,resource.k8s.io/v1=false",
        "service-cluster-ip-range": "10.244.0.0/20,fd00:1::/112",
        "service-node-port-range": "8000-8009",
        "token-auth-file": str(directory / "tokens"),
    }
    return ControlPlane(assets, directory, flags)


@pytest.fixture(scope="module")
def first_responses(plane):
    with plane.running() as admin:
        yield admin.get(CORE), admin.get(CORE)


@pytest.fixture
def admin(plane, first_responses):
    with plane.admin() as client:
        yield client


def test_flag_without_effect_is_printed_and_sent_once(plane, first_responses):
    notice = "these flags of kube-apiserver have no effect: --event-ttl"
    assert f"{notice}\n" in plane.log.read_text()
    assert [response.headers.get("Warning") for response in first_responses] == [f'299 - "{notice}"', None]


def test_service_ranges(admin):
    spec = {"type": "NodePort", "ipFamilyPolicy": "RequireDualStack", "ports": [{"port": 80}]}
    spec = create(admin, f"{CORE}/services", "web", spec=spec)["spec"]
    assert ip_address(spec["clusterIPs"][0]) in ip_network("10.244.0.0/20")
    assert ip_address(spec["clusterIPs"][1]) in ip_network("fd00:1::/112")
    assert spec["ports"][0]["nodePort"] in range(8000, 8010)


def test_advertised_address_is_the_endpoint(admin):
    assert admin.get(f"{CORE}/endpoints/kubernetes").json()["subsets"][0]["addresses"] == [{"ip": "198.51.100.7"}]


def test_static_token_authenticates_and_is_audited(plane, admin, directory):
    with plane.client() as tom:
        tom.get(CORE, headers={"Authorization": "Bearer secret"}).raise_for_status()
    wait_until(lambda: '"tom"' in (directory / "audit").read_text())
    assert json.loads((directory / "audit").read_text().splitlines()[0])["kind"] == "Event"


def test_service_account_plugin_is_on_unless_disabled(admin):
    response = admin.post(f"{CORE}/pods", json={"metadata": {"name": "a"}, "spec": POD})
    assert 'serviceaccount "default" not found' in response.json()["message"]


def test_disabled_plugin_does_not_taint(admin):
    assert not create(admin, "/api/v1/nodes", "one").get("spec", {}).get("taints")


def test_disabled_policies_refuse_nothing(admin):
    path = "/apis/admissionregistration.k8s.io/v1"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]}
    create(admin, f"{path}/validatingadmissionpolicies", "no", spec=spec)
    binding = {"policyName": "no", "validationActions": ["Deny"]}
    create(admin, f"{path}/validatingadmissionpolicybindings", "no", spec=binding)
    create(admin, f"{CORE}/secrets", "allowed")


def test_node_authorizer(plane, admin):
    with plane.client("system:node:two", "system:nodes") as node:
        assert names(node, f"{CORE}/services")


def test_disabled_api_is_not_served(admin):
    assert admin.get("/apis/batch/v1/jobs").status_code == 404
    assert admin.get("/apis/autoscaling/v1/horizontalpodautoscalers").status_code == 200
    assert admin.get("/openapi/v2").status_code == 200


def test_owner_references_need_permissions(plane, admin):
    rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create", "update"]}
    role = create(admin, f"{RBAC}/clusterroles", "writer", rules=[rule])
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "writer"}
    create(admin, f"{RBAC}/clusterrolebindings", "writer", roleRef=reference, subjects=[{"kind": "User", "name": "op"}])
    owner = {"apiVersion": "v1", "kind": "Service", "name": "web", "uid": "1", "blockOwnerDeletion": True}
    owned = {"metadata": {"name": "owned", "ownerReferences": [owner]}}
    with plane.client("op") as operator:
        assert "you can't set finalizers on" in operator.post(f"{CORE}/configmaps", json=owned).json()["message"]
        role["rules"].append({"apiGroups": [""], "resources": ["services/finalizers"], "verbs": ["update"]})
        admin.put(f"{RBAC}/clusterroles/writer", json=role).raise_for_status()
        operator.post(f"{CORE}/configmaps", json=owned).raise_for_status()
        operator.put(f"{CORE}/configmaps/owned", json=owned | {"data": {"a": "b"}}).raise_for_status()
        orphaning = operator.put(f"{CORE}/configmaps/owned", json={"metadata": {"name": "owned"}})
        assert "a resource you can't delete" in orphaning.json()["message"]


@pytest.mark.release
def test_without_a_mode_every_user_is_allowed_in_an_ipv6_cluster(assets, tmp_path):
    plane = ControlPlane(assets, tmp_path, {"authorization-mode": None, "service-cluster-ip-range": "fd00:1::/112"})
    with plane.running(), plane.client("alice") as alice, plane.client() as anonymous:
        assert anonymous.get(f"{CORE}/secrets").status_code == 401
        service = create(alice, f"{CORE}/services", "web", spec={"ports": [{"port": 80}]})
    assert service["spec"]["ipFamilies"] == ["IPv6"]
