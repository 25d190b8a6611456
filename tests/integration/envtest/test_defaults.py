"""With envtest's default flags, the stand-in has and does what kube-apiserver 1.34 does without controllers."""

import jwt
import pytest
from cryptography import x509

from tests.support.envtest import ControlPlane, create, names
from tests.support.patience import wait_until

CORE = "/api/v1/namespaces/default"
POD = {"containers": [{"name": "app", "image": "app"}]}
# The kinds that a new kube-apiserver has objects of, with their names where those do not depend on the version.
BARE = {
    "apiservices": None,
    "clusterrolebindings": None,
    "clusterroles": None,
    "componentstatuses": None,
    "configmaps": ["extension-apiserver-authentication"],
    "endpoints": ["kubernetes"],
    "endpointslices": ["kubernetes"],
    "flowschemas": None,
    "namespaces": ["default", "kube-node-lease", "kube-public", "kube-system"],
    "priorityclasses": ["system-cluster-critical", "system-node-critical"],
    "prioritylevelconfigurations": None,
    "rolebindings": None,
    "roles": None,
    "servicecidrs": ["kubernetes"],
    "services": ["kubernetes"],
}


@pytest.fixture(scope="module")
def plane(assets, tmp_path_factory):
    return ControlPlane(assets, tmp_path_factory.mktemp("plane"))


@pytest.fixture(scope="module")
def initial_objects(plane):
    """Start the programs, and return the names of all objects by resource, before any test has written."""
    with plane.running() as admin:
        groups = admin.get("/apis").json()["groups"]
        objects = {}
        for path in ("/api/v1", *(f"/apis/{group['preferredVersion']['groupVersion']}" for group in groups)):
            for resource in admin.get(path).json()["resources"]:
                if "list" in resource["verbs"] and (listed := names(admin, f"{path}/{resource['name']}")):
                    objects[resource["name"]] = listed
        yield objects


@pytest.fixture
def admin(plane, initial_objects):
    with plane.admin() as client:
        yield client


def test_has_only_the_objects_of_a_bare_apiserver(initial_objects):
    assert {resource: BARE.get(resource) and listed for resource, listed in initial_objects.items()} == BARE


def test_serves_no_groups_that_kube_apiserver_lacks(admin):
    groups = [group["name"] for group in admin.get("/apis").json()["groups"]]
    assert [name for name in groups if "metrics" in name or "steersman" in name] == []


def test_default_flags_cause_no_notice_or_logged_error(plane, initial_objects):
    assert [line for line in plane.log.read_text().splitlines() if " INFO " not in line] == []


def test_namespace_gets_no_default_objects(admin):
    create(admin, "/api/v1/namespaces", "empty")
    assert names(admin, "/api/v1/namespaces/empty/serviceaccounts") == []
    assert names(admin, "/api/v1/namespaces/empty/configmaps") == []


def test_pod_gets_no_account_and_kubernetes_tolerations(admin):
    spec = create(admin, f"{CORE}/pods", "plain", spec=POD)["spec"]
    assert not {"serviceAccountName", "volumes"} & spec.keys()
    assert [toleration["tolerationSeconds"] for toleration in spec["tolerations"]] == [300, 300]


def test_node_gets_no_pod_cidr_and_can_be_deleted(admin):
    assert "podCIDR" not in create(admin, "/api/v1/nodes", "one")["spec"]
    create(admin, "/api/v1/nodes", "two", spec={"podCIDR": "192.168.0.0/24"})
    assert admin.delete("/api/v1/nodes/two").status_code == 200


def test_quota_applies_once_the_test_has_written_its_status(admin):
    create(admin, "/api/v1/namespaces", "limited")
    path = "/api/v1/namespaces/limited"
    quota = create(admin, f"{path}/resourcequotas", "pods", spec={"hard": {"pods": "2"}})
    assert not quota.get("status")
    for name in ("a", "b", "c"):
        create(admin, f"{path}/pods", name, spec=POD)
    quota["status"] = {"hard": {"pods": "2"}, "used": {"pods": "1"}}
    admin.put(f"{path}/resourcequotas/pods/status", json=quota).raise_for_status()
    create(admin, f"{path}/pods", "d", spec=POD)
    assert "exceeded quota" in admin.post(f"{path}/pods", json={"metadata": {"name": "e"}, "spec": POD}).text


@pytest.mark.parametrize("identity", [("alice",), ("system:node:one", "system:nodes")])
def test_added_user_needs_a_role(plane, admin, identity):
    with plane.client(*identity) as user:
        assert user.get(f"{CORE}/services").status_code == 403


def test_token_is_signed_with_the_given_key_and_issuer(plane, admin):
    create(admin, f"{CORE}/serviceaccounts", "robot")
    token = admin.post(f"{CORE}/serviceaccounts/robot/token", json={"spec": {}}).json()["status"]["token"]
    key = x509.load_pem_x509_certificate((plane.cert_dir / "ca.crt").read_bytes()).public_key()
    jwt.decode(token, jwt.Key.load(key, "ES256"), issuer=f"{plane.url}/", audience=f"{plane.url}/")
    with plane.client() as robot:
        assert "default:robot" in robot.get(f"{CORE}/pods", headers={"Authorization": f"Bearer {token}"}).text


def test_deleted_definition_takes_its_objects_along(admin):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    spec = {"group": "a.test", "scope": "Cluster", "names": {"kind": "Box", "plural": "boxes"}, "versions": [version]}
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    create(admin, definitions, "boxes.a.test", spec=spec)
    wait_until(lambda: admin.get("/apis/a.test/v1/boxes").status_code == 200)
    create(admin, "/apis/a.test/v1/boxes", "one", apiVersion="a.test/v1", kind="Box")
    admin.delete(f"{definitions}/boxes.a.test").raise_for_status()
    wait_until(lambda: names(admin, definitions) == [])
