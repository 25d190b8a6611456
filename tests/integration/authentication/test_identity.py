"""Who calls, by whatever they show, at any of three members."""

from __future__ import annotations

import base64
import json
import ssl
from typing import Any

import grpc
import grpc.aio
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from steersman import ApiError, AsyncClient
from steersman.v1 import objects_pb2 as pb
from steersman.v1 import objects_pb2_grpc
from steersman_control.ca.identity import Caller
from steersman_node.state.tokens import times
from tests.support.patience import until

REVIEW = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview"}
REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
CSRS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"


async def namespace(world: Any, name: str) -> None:
    """A namespace and, at once, a pod in it."""
    await world.admin.made("/api/v1/namespaces", {"metadata": {"name": name}})
    pod = {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    await world.admin.made(f"/api/v1/namespaces/{name}/pods", pod)


async def _refused(world: Any, member: int, shown: str) -> bool:
    return await world.whoami(member, Authorization=shown) == 401


async def token(world: Any, name: str, account: str = "default", **spec: Any) -> str:
    path = f"/api/v1/namespaces/{name}/serviceaccounts/{account}/token"
    return (await world.admin.made(path, {"spec": spec}))["status"]["token"]


async def _leader(world: Any) -> Any:
    return next((member for member in world.cluster.members if member.leadership.is_self), None)


async def test_a_pods_token_counts_at_every_member_until_the_pod_is_gone(world):
    await namespace(world, "shop")
    uid = (await world.admin.get("/api/v1/namespaces/shop/pods/p")).json["metadata"]["uid"]
    reference = {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid}
    shown = f"Bearer {await token(world, 'shop', boundObjectRef=reference)}"
    for member in range(3):
        user = await world.whoami(member, Authorization=shown)
        assert user["username"] == "system:serviceaccount:shop:default"
        assert user["extra"]["authentication.kubernetes.io/pod-uid"] == [uid]
    await world.admin.ask("DELETE", "/api/v1/namespaces/shop/pods/p?gracePeriodSeconds=0")
    for member in range(3):
        await until(lambda member=member: _refused(world, member, shown))


@pytest.mark.parametrize(
    ("spec", "code", "words"),
    [
        ({"expirationSeconds": 599}, 422, "may not specify a duration less than 10 minutes"),
        ({"boundObjectRef": {"kind": "Pod", "apiVersion": "v1", "name": "none"}}, 404, 'pods "none" not found'),
        (
            {"boundObjectRef": {"kind": "Pod", "apiVersion": "v1", "name": "p", "uid": "x"}},
            409,
            "does not match the UID",
        ),
        ({"boundObjectRef": {"kind": "ConfigMap", "apiVersion": "v1", "name": "c"}}, 400, "cannot bind token"),
    ],
)
async def test_a_token_that_cannot_be_is_refused(world, spec, code, words):
    if (await world.admin.get("/api/v1/namespaces/wishes")).status == 404:
        await namespace(world, "wishes")
    path = "/api/v1/namespaces/wishes/serviceaccounts/default/token"
    answer = await world.admin.ask("POST", path, {"spec": spec})
    assert (answer.status, words in answer.message) == (code, True), answer.message


async def test_an_agent_gets_tokens_for_pods_of_its_own_node_only(world):
    node = Caller("system:node:n", frozenset(("system:nodes", "system:authenticated")))
    await namespace(world, "bound")
    leader = await until(lambda: _leader(world))
    pods = "/api/v1/namespaces/bound/pods"
    await world.admin.made("/api/v1/nodes", {"metadata": {"name": "n"}})
    # Without a pod of this account on the node, the node authorizer would refuse before admission does.
    spec = {"nodeName": "n", "containers": [{"name": "c", "image": "i"}]}
    await world.admin.made(pods, {"metadata": {"name": "other"}, "spec": spec})

    async def request_token(**reference: str) -> str:
        document = {"spec": {"boundObjectRef": {"kind": "Pod", "apiVersion": "v1", **reference}}}
        request = pb.CreateRequest(
            object=pb.Object(json=json.dumps(document).encode()),
            type=pb.Type(api_version="v1", kind="ServiceAccount"),
            namespace="bound",
            name="default",
            subresource="token",
        )
        return json.loads((await leader.handlers.create(request, node)).object.json)["status"]["token"]

    uid = (await world.admin.get(f"{pods}/p")).json["metadata"]["uid"]
    for reference, words in (
        ({"kind": "Secret", "name": "p"}, "not bound to a pod"),
        ({"name": "p"}, "without a uid"),
        ({"name": "p", "uid": uid}, "scheduled on a different node"),
    ):
        with pytest.raises(ApiError, match=words):
            await request_token(**reference)
    binding = {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": "p"},
        "target": {"kind": "Node", "name": "n"},
    }
    assert (await world.admin.ask("POST", f"{pods}/p/binding", binding)).status == 201
    assert (await world.whoami(Authorization=f"Bearer {await request_token(name='p', uid=uid)}"))["extra"][
        "authentication.kubernetes.io/node-name"
    ] == ["n"]


async def test_a_review_reports_whose_a_token_is_and_for_whom(world):
    await namespace(world, "post")
    for_vault = await token(world, "post", audiences=["vault"])
    for audiences, expected in ((["vault", "x"], ["vault"]), (["x"], None), ([], None)):
        review = {**REVIEW, "spec": {"token": for_vault, "audiences": audiences}}
        status = (await world.admin.made(REVIEWS, review))["status"]
        assert status.get("audiences") == expected
        assert status.get("authenticated", False) is bool(expected)
        if not expected:
            assert "invalid bearer token" in status["error"]


async def test_files_issuers_and_join_tokens_name_users(world):
    assert await world.whoami(Authorization="Bearer hush") == {
        "username": "joe",
        "uid": "7",
        "groups": ["dev", "ops", "system:authenticated"],
    }
    user = await world.whoami(1, Authorization=f"Bearer {world.issuer.token(groups=['crew'])}")
    assert user == {"username": f"{world.issuer.url}#jane", "groups": ["crew", "system:authenticated"]}
    leader = await until(lambda: _leader(world))
    joining = (await leader.parts.tokens.create()).token
    for member in range(3):
        found = await until(lambda member=member: _known(world, member, joining))
        assert found["groups"] == ["system:bootstrappers", "system:authenticated"]


async def test_the_sdk_signs_in_with_the_id_token_of_a_kubeconfig(world, tmp_path):
    cluster = {"server": world.admin.base, "certificate-authority": str(world.cluster.folder / "ca" / "ca.crt")}
    user = {"auth-provider": {"name": "oidc", "config": {"id-token": world.issuer.token()}}}
    entries = {"cluster": cluster, "user": user, "context": {"cluster": "oidc", "user": "oidc"}}
    kubeconfig = tmp_path / "kubeconfig"
    kubeconfig.write_text(json.dumps({f"{kind}s": [{"name": "oidc", kind: entry}] for kind, entry in entries.items()}))
    async with AsyncClient.connect("oidc", path=kubeconfig) as client:
        review = await client.create({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"})
    assert review["status"]["userInfo"]["username"] == f"{world.issuer.url}#jane"


async def _known(world: Any, member: int, joining: str) -> Any:
    user = await world.whoami(member, Authorization=f"Bearer {joining}")
    return user if user != 401 else None


async def test_clients_of_earlier_years_learn_who_they_are(world):
    for version in ("v1", "v1beta1"):
        body = {"apiVersion": f"authentication.k8s.io/{version}", "kind": "SelfSubjectReview"}
        found = await world.admin.made(f"/apis/authentication.k8s.io/{version}/selfsubjectreviews", body)
        assert (found["apiVersion"], found["status"]["userInfo"]["username"]) == (body["apiVersion"], "admin")


async def test_strangers_see_health_and_nothing_else(world):
    stranger = world.strangers[0]
    for path in ("/healthz", "/livez", "/readyz", "/version"):
        assert (await stranger.get(path)).status == 200
    for path in ("/api", "/api/v1/pods", "/metrics", "/openid/v1/jwks", "/nonsense"):
        answer = await stranger.get(path)
        assert (answer.status, answer.message) == (401, "Unauthorized")
    assert (await stranger.get("/healthz", Authorization="Bearer wrong")).status == 401


async def test_whoever_verifies_tokens_elsewhere_finds_the_keys(world):
    import jwt

    await namespace(world, "keys")
    shown = await token(world, "keys", audiences=["me"])
    bearer = {"Authorization": f"Bearer {await token(world, 'keys')}"}
    found = (await world.strangers[1].get("/.well-known/openid-configuration", **bearer)).json
    assert found["jwks_uri"].endswith("/openid/v1/jwks")
    answer = await world.strangers[1].get("/openid/v1/jwks", **bearer)
    assert answer.headers["Content-Type"] == "application/jwk-set+json"
    key = jwt.PyJWKSet.from_dict(answer.json)[jwt.get_unverified_header(shown)["kid"]]
    assert jwt.decode(shown, key, audience="me", issuer=found["issuer"])["sub"] == "system:serviceaccount:keys:default"


async def test_a_secret_that_names_an_account_holds_its_token_until_the_account_goes(world):
    await namespace(world, "old")
    await world.admin.made("/api/v1/namespaces/old/serviceaccounts", {"metadata": {"name": "cart"}})
    annotations = {"kubernetes.io/service-account.name": "cart"}
    secret = {"metadata": {"name": "s", "annotations": annotations}, "type": "kubernetes.io/service-account-token"}
    await world.admin.made("/api/v1/namespaces/old/secrets", secret)

    async def data() -> Any:
        return (await world.admin.get("/api/v1/namespaces/old/secrets/s")).json.get("data", {}).get("token")

    shown = base64.b64decode(await until(data)).decode()
    user = await world.whoami(2, Authorization=f"Bearer {shown}")
    assert user["username"] == "system:serviceaccount:old:cart"
    await world.admin.ask("DELETE", "/api/v1/namespaces/old/serviceaccounts/cart")
    await until(lambda: _refused(world, 2, f"Bearer {shown}"))  # a member that is behind is so for a moment

    async def gone() -> bool:
        return (await world.admin.get("/api/v1/namespaces/old/secrets/s")).status == 404

    await until(gone)


async def test_what_every_namespace_has_comes_back(world):
    await namespace(world, "home")
    paths = ("serviceaccounts/default", "configmaps/kube-root-ca.crt")
    uids = {}
    for path in paths:
        uids[path] = (await world.admin.get(f"/api/v1/namespaces/home/{path}")).json["metadata"]["uid"]
        await world.admin.ask("DELETE", f"/api/v1/namespaces/home/{path}")

    async def back() -> bool:
        found = [await world.admin.get(f"/api/v1/namespaces/home/{path}") for path in paths]
        return all(one.status == 200 and one.json["metadata"]["uid"] not in uids.values() for one in found)

    await until(back)
    await world.admin.ask("DELETE", "/api/v1/namespaces/home")
    await until(lambda: _missing(world, "/api/v1/namespaces/home"))


async def _missing(world: Any, path: str) -> bool:
    return (await world.admin.get(path)).status == 404


async def test_a_request_may_be_made_in_anothers_name_by_who_may(world):
    for headers in ({"Impersonate_User": "bob"}, {"Impersonate_User": "bob", "Impersonate_Group": "dev"}):
        answer = await world.admin.ask(
            "POST",
            "/apis/authentication.k8s.io/v1/selfsubjectreviews",
            {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"},
            **headers,
        )
        user = answer.json["status"]["userInfo"]
        assert user["username"] == "bob"
        assert ("dev" in user["groups"]) is ("Impersonate_Group" in headers)
    answer = await world.strangers[0].get("/api/v1/pods", Authorization="Bearer hush", Impersonate_User="admin")
    assert (answer.status, 'User "joe" cannot impersonate resource "users"' in answer.message) == (403, True)


async def test_constrained_impersonation_allows_only_the_named_requests(world):
    await namespace(world, "constrained")
    rbac = "/apis/rbac.authorization.k8s.io/v1"
    for name, user, group, resource, verb in (
        ("as-bob", "joe", "authentication.k8s.io", "users", "impersonate:user-info"),
        ("as-bob-on", "joe", "", "configmaps", "impersonate-on:user-info:list"),
        ("bob", "bob", "", "*", "*"),
    ):
        rule = {"apiGroups": [group], "resources": [resource], "verbs": [verb]}
        await world.admin.made(f"{rbac}/clusterroles", {"metadata": {"name": name}, "rules": [rule]})
        binding = {
            "metadata": {"name": name},
            "roleRef": {"kind": "ClusterRole", "name": name},
            "subjects": [{"kind": "User", "name": user}],
        }
        bindings = "clusterrolebindings" if resource == "users" else "namespaces/constrained/rolebindings"
        await world.admin.made(f"{rbac}/{bindings}", binding)

    async def status(path: str, user: str = "bob") -> int:
        headers = {"Authorization": "Bearer hush", "Impersonate_User": user}
        return (await world.strangers[0].get(f"/api/v1/namespaces/constrained/{path}", **headers)).status

    async def is_allowed() -> bool:
        return await status("configmaps") == 200

    await until(is_allowed)
    for path in ("secrets", "configmaps/kube-root-ca.crt", "configmaps?watch=1&timeoutSeconds=1"):
        assert await status(path) == 403
    assert await status("configmaps", "eve") == 403


async def test_access_reviews_tell_what_the_api_itself_would_decide(world):
    path = "/apis/authorization.k8s.io/v1"
    head = {"apiVersion": "authorization.k8s.io/v1"}
    access = {"resourceAttributes": {"verb": "get", "resource": "pods", "namespace": "default"}}
    for kind, spec, expected in (
        ("SelfSubjectAccessReview", access, True),
        ("SubjectAccessReview", {**access, "user": "joe"}, False),
        ("SubjectAccessReview", {**access, "user": "joe", "groups": ["system:masters"]}, True),
    ):
        review = await world.admin.made(f"{path}/{kind.lower()}s", {**head, "kind": kind, "spec": spec})
        assert review["status"]["allowed"] is expected
    rules = {**head, "kind": "SelfSubjectRulesReview", "spec": {"namespace": "default"}}
    status = (await world.admin.made(f"{path}/selfsubjectrulesreviews", rules))["status"]
    assert {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]} in status["resourceRules"]


async def test_a_certificate_that_was_asked_for_and_approved_names_its_holder(world, tmp_path):
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name(
        [x509.NameAttribute(NameOID.ORGANIZATION_NAME, "dev"), x509.NameAttribute(NameOID.COMMON_NAME, "ann")]
    )
    request = x509.CertificateSigningRequestBuilder().subject_name(name).sign(key, hashes.SHA256())
    encoded = base64.b64encode(request.public_bytes(serialization.Encoding.PEM)).decode()
    spec = {"request": encoded, "signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"]}
    made = await world.admin.made(CSRS, {"metadata": {"name": "ann"}, "spec": {**spec, "username": "forged"}})
    assert made["spec"]["username"] == "admin"
    made["status"] = {"conditions": [{"type": "Approved", "status": "True", "reason": "R"}]}
    assert (await world.admin.ask("PUT", f"{CSRS}/ann/approval", made)).status == 200

    async def issued() -> Any:
        return (await world.admin.get(f"{CSRS}/ann")).json["status"].get("certificate")

    (tmp_path / "ann.crt").write_bytes(base64.b64decode(await until(issued)))
    pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    (tmp_path / "ann.key").write_bytes(pem)
    tls = ssl.create_default_context(cafile=str(world.cluster.folder / "ca" / "ca.crt"))
    tls.load_cert_chain(tmp_path / "ann.crt", tmp_path / "ann.key")
    client = world.cluster.rest()
    await client.session.close()
    again = type(client)(client.port, tls)
    try:
        answer = await again.ask(
            "POST",
            "/apis/authentication.k8s.io/v1/selfsubjectreviews",
            {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"},
        )
    finally:
        await again.session.close()
    assert answer.json["status"]["userInfo"]["username"] == "ann"
    assert answer.json["status"]["userInfo"]["groups"] == ["dev", "system:authenticated"]


async def test_over_grpc_a_token_beside_the_certificate_names_the_caller(world):
    folder = world.cluster.folder
    credentials = grpc.ssl_channel_credentials(
        (folder / "ca" / "ca.crt").read_bytes(),
        (folder / "alice.key").read_bytes(),
        (folder / "alice.crt").read_bytes(),
    )
    address = world.cluster.members[0].config.grpc_listen
    request = pb.ListRequest(type=pb.Type(kind="Pod", api_version="v1"), namespace="default")
    async with grpc.aio.secure_channel(address, credentials) as channel:
        stub = objects_pb2_grpc.ObjectsStub(channel)
        for metadata, code, words in (
            ((), grpc.StatusCode.PERMISSION_DENIED, 'User "alice"'),
            ((("authorization", "Bearer hush"),), grpc.StatusCode.PERMISSION_DENIED, 'User "joe"'),
            ((("authorization", "Bearer wrong"),), grpc.StatusCode.UNAUTHENTICATED, "Unauthorized"),
        ):
            with pytest.raises(grpc.aio.AioRpcError) as error:
                await stub.List(request, metadata=metadata)
            assert (error.value.code(), words in error.value.details()) == (code, True)


async def test_only_a_pods_default_token_outlives_its_requested_time(world):
    await namespace(world, "extended")
    default = {"expirationSeconds": 3607, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"}}
    for change, life_s in (
        ({}, 365 * 86400),
        ({"expirationSeconds": 3600}, 3600),
        ({"audiences": ["vault"]}, 3607),
        ({"boundObjectRef": None}, 3607),
    ):
        issued, expires = times(await token(world, "extended", **default | change))
        assert expires - issued == life_s, change
