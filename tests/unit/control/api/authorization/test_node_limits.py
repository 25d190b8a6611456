"""A node gets only the tokens, volumes, devices and certificates that belong to it."""

import base64
from unittest.mock import Mock

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.admission import CREATE, DELETE, UPDATE, Request, noderestriction
from steersman_control.api.authentication.token_requests import TokenRequests
from steersman_control.api.authorization import Access
from steersman_control.ca.identity import AUTHENTICATED, NODES, Caller
from steersman_control.registry import REGISTRY

AGENT = Caller("system:node:n1", frozenset((NODES, AUTHENTICATED)))
DEVICES = "resource.k8s.io"
SIZE = {"storage": "1Gi"}


async def create(api, kind, name, **parts):
    api_version = REGISTRY.find(kind=kind).api_version
    return await api.client.create({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **parts})


async def create_pod(api, **spec):
    spec = {"nodeName": "n1", "serviceAccountName": "app", "containers": [{"name": "c", "image": "i"}], **spec}
    return await create(api, "Pod", "web", spec=spec)


async def create_volume(api, claim_namespace):
    """Create the claim `data`, which names a volume that is reserved for a claim of that name in a namespace."""
    csi = {"driver": "disk.test", "volumeHandle": "a", "nodePublishSecretRef": {"namespace": "default", "name": "key"}}
    modes = {"accessModes": ["ReadWriteOnce"]}
    claim_ref = {"namespace": claim_namespace, "name": "data"}
    await create(api, "PersistentVolume", "disk", spec=modes | {"capacity": SIZE, "csi": csi, "claimRef": claim_ref})
    claim = modes | {"volumeName": "disk", "resources": {"requests": SIZE}}
    await create(api, "PersistentVolumeClaim", "data", spec=claim)
    return {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}


def is_allowed(api, *access, **more):
    return api.context.authorizer.refusal(AGENT, Access(*access, **more)) is None


def refusal(api, kind, new, old=None, sub=""):
    operation = CREATE if old is None else DELETE if new is None else UPDATE
    request = Request(operation, REGISTRY.find(kind=kind), new, old, sub, AGENT)
    error = noderestriction.admit(request, api.context.admission_view())
    return error.message.rpartition("is forbidden: ")[2] if error else ""


@pytest.mark.parametrize(("claim_namespace", "is_readable"), [("default", True), ("another-team", False)])
async def test_a_volume_and_its_secret_belong_to_the_claim_that_the_volume_names(api, claim_namespace, is_readable):
    await create_pod(api, volumes=[await create_volume(api, claim_namespace)])
    assert is_allowed(api, "get", "", "persistentvolumes", "", "disk") == is_readable
    assert is_allowed(api, "get", "", "secrets", "default", "key") == is_readable


@pytest.fixture
async def pod(api):
    await create(api, "ServiceAccount", "app")
    for driver, audience in ("disk.test", "storage"), ("inline.test", "keys"), ("unused.test", "vault"):
        await create(api, "CSIDriver", driver, spec={"tokenRequests": [{"audience": audience}]})
    projected = {"sources": [{"serviceAccountToken": {"path": "token", "audience": "cloud"}}]}
    volumes = [
        {"name": "token", "projected": projected},
        {"name": "inline", "csi": {"driver": "inline.test"}},
        await create_volume(api, "default"),
    ]
    return await create_pod(api, volumes=volumes)


def token_refusal(api, pod, *audiences):
    bound = {"apiVersion": "v1", "kind": "Pod", "name": "web", "uid": pod["metadata"]["uid"]}
    spec = {"boundObjectRef": bound, "audiences": list(audiences)}
    request = {"metadata": {"name": "app", "namespace": "default"}, "spec": spec}
    return refusal(api, "ServiceAccount", request, sub="token")


async def test_a_token_is_only_for_an_audience_of_the_pod_or_its_drivers(api, pod):
    for audience in ("cloud", "storage", "keys"):
        assert token_refusal(api, pod, audience) == ""
    assert token_refusal(api, pod, "vault") == 'system:node:n1 is not authorized to request tokens for audience "vault"'
    assert token_refusal(api, pod).endswith('for audience ""')
    assert token_refusal(api, pod, "cloud", "keys") == "node may only request 0 or 1 audiences"


async def test_a_role_can_allow_another_audience(api, people, pod):
    await people.role("vault", "request-serviceaccounts-token-audience", "vault", resourceNames=["app"])
    await people.bind("vault", "ClusterRole/vault", {"kind": "Group", "name": NODES})
    assert token_refusal(api, pod, "vault") == ""
    assert token_refusal(api, pod, "other")


async def test_an_agents_session_has_the_same_audiences(api, pod):
    requests = TokenRequests(api.context, Mock(audiences=("api",), issue=Mock(return_value=("signed", "later"))))
    uid = pod["metadata"]["uid"]
    for audience in ("cloud", "storage", "keys"):
        assert await requests.for_pod("default", "app", "web", uid, audience, 600) == ("signed", 600)
    for audience in ("vault", ""):
        with pytest.raises(ApiError, match="not authorized to request tokens"):
            await requests.for_pod("default", "app", "web", uid, audience, 600)


async def test_a_session_gets_no_token_for_a_pod_that_was_just_replaced(api):
    await create(api, "ServiceAccount", "app")
    await create_pod(api, nodeName="")
    with pytest.raises(ApiError, match="does not match"):
        await TokenRequests(api.context, Mock(audiences=("api",))).for_pod("default", "app", "web", "earlier", "", 600)


@pytest.mark.parametrize(
    ("signer", "node", "message"),
    [
        ("kubernetes.io/kubelet-serving", "n1", ""),
        ("kubernetes.io/kubelet-serving", "n2", "can only create a node CSR with CN=system:node:n1"),
        ("kubernetes.io/kube-apiserver-client-kubelet", "n2", "can only create a node CSR with CN=system:node:n1"),
        ("example.com/other", "n2", ""),
    ],
)
async def test_a_node_requests_only_its_own_certificate(api, signer, node, message):
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"system:node:{node}")])
    key = ec.generate_private_key(ec.SECP256R1())
    signed = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    spec = {"signerName": signer, "request": base64.b64encode(signed.public_bytes(serialization.Encoding.PEM)).decode()}
    assert refusal(api, "CertificateSigningRequest", {"metadata": {"name": "a"}, "spec": spec}) == message


@pytest.mark.parametrize(("node", "is_own"), [("n1", True), ("n2", False)])
async def test_a_node_manages_only_its_own_resource_slices(api, node, is_own):
    spec = {"nodeName": node, "driver": "gpu.test", "pool": {"name": "a", "generation": 1, "resourceSliceCount": 1}}
    stored = await create(api, "ResourceSlice", "gpus", spec=spec)
    assert is_allowed(api, "update", DEVICES, "resourceslices", "", "gpus") == is_own
    assert is_allowed(api, "list", DEVICES, "resourceslices", fields=(("spec.nodeName", node),)) == is_own
    assert (refusal(api, "ResourceSlice", stored) == "") == is_own
    assert (refusal(api, "ResourceSlice", None, stored) == "") == is_own


async def test_a_node_deletes_its_resource_slices_as_a_collection(api):
    for node in ("n1", "n2"):
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        await create(api, "ResourceSlice", node, spec={"nodeName": node, "driver": "gpu.test", "pool": pool})

    async def delete(fields):
        listing = pb.ListRequest(type=pb.Type(kind="ResourceSlice"), field_selector=fields)
        await api.handlers.delete_collection(pb.DeleteCollectionRequest(list=listing), AGENT)

    for fields in ("", "spec.nodeName=n2"):
        with pytest.raises(ApiError, match="forbidden"):
            await delete(fields)
    await delete("spec.nodeName=n1")
    assert await api.keys("/resource.k8s.io/resourceslices/") == ["n2"]


async def test_a_node_reads_only_the_resource_claims_of_its_pods(api):
    await create_pod(api, resourceClaims=[{"name": "gpu", "resourceClaimName": "mine"}])
    assert is_allowed(api, "get", DEVICES, "resourceclaims", "default", "mine")
    assert not is_allowed(api, "get", DEVICES, "resourceclaims", "default", "theirs")


@pytest.mark.parametrize("field", ["extendedResourceClaimStatus", "nodeAllocatableResourceClaimStatuses"])
async def test_a_node_cannot_give_its_pod_a_resource_claim(api, field):
    pod = await create_pod(api)
    assert "cannot update" in refusal(api, "Pod", {**pod, "status": {field: {"resourceClaimName": "a"}}}, pod, "status")


@pytest.mark.parametrize(
    ("spec", "referenced"),
    [
        ({"resourceClaims": [{"name": "gpu", "resourceClaimName": "a"}]}, "resourceclaims"),
        ({"volumes": [{"name": "v", "csi": {"driver": "a"}}]}, "csidrivers (via CSI volumes)"),
        ({"volumes": [{"name": "v", "glusterfs": {"endpoints": "a"}}]}, "endpoints (via glusterFS volumes)"),
        ({"volumes": [{"name": "v", "projected": {"sources": [{"podCertificate": {}}]}}]}, "podcertificates"),
    ],
)
async def test_a_mirror_pod_references_no_object(api, spec, referenced):
    uid = (await create(api, "Node", "n1"))["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": uid, "controller": True}
    metadata = {"name": "a", "annotations": {"kubernetes.io/config.mirror": "x"}, "ownerReferences": [owner]}
    message = refusal(api, "Pod", {"metadata": metadata, "spec": {"nodeName": "n1", **spec}})
    assert message == f'node "n1" can not create pods that reference {referenced}'
