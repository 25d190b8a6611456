"""Who owns a token (service account, join token, static file), and what makes one invalid."""

from __future__ import annotations

import datetime as dt

import jwt
import msgspec
import pytest

from steersman import ApiError
from steersman.clock import ManualClock, SeededEntropy
from steersman_control.api.authentication import Authenticator
from steersman_control.api.authentication.authenticator import CredentialError, bearer
from steersman_control.api.authentication.service_accounts import Reference, ServiceAccountTokens
from steersman_control.api.authentication.token_requests import TokenRequests
from steersman_control.api.authentication.tokens import BootstrapTokens, StaticTokens, parse
from steersman_control.ca import service_account_keys
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.ca.identity import AUTHENTICATED
from steersman_control.ca.service_account_keys import ServiceAccountKeys, UnknownKeyError
from steersman_control.ca.tokens import JoinTokens
from steersman_control.store.interface import Delete, Put, Txn
from steersman_control.store.local import LocalStore

ISSUER = "https://kubernetes.default.svc.cluster.local"
PEM = CertificateAuthority.create(ManualClock())[1].key
KEYS = ServiceAccountKeys(service_account_keys.derived(PEM))


class TokenStore:
    """A store with an account and a pod, and the tokens over it."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.store = LocalStore(self.clock)
        self.entropy = SeededEntropy(1)
        self.barriers = 0
        self.keys = KEYS
        self.tokens = ServiceAccountTokens(
            self, self.store, self.barrier, self.clock, self.entropy, (ISSUER, "https://old")
        )
        self.join = JoinTokens(self.store, self.clock, self.entropy)
        self.authenticator = Authenticator(
            bootstrap=BootstrapTokens(self.join),
            static=StaticTokens(parse('hush,jane,7,"dev,ops"\n', "file")),
            accounts=self.tokens,
        )

    async def barrier(self) -> int:
        self.barriers += 1
        return await self.store.barrier()

    async def put(self, key: str, uid: str, **more: object) -> None:
        value = msgspec.json.encode({"metadata": {"uid": uid, **more}})
        await self.store.commit([Txn((Put(key, value),))])

    async def remove(self, key: str) -> None:
        await self.store.commit([Txn((Delete(key),))])

    def token(self, **options: object) -> str:
        return self.tokens.issue("shop", "cart", "sa-1", **options)[0]

    async def refused(self, token: str, *audiences: str) -> str:
        with pytest.raises(CredentialError) as refusal:
            await self.authenticator.token(token, audiences)
        return str(refusal.value)


@pytest.fixture
async def world() -> TokenStore:
    made = TokenStore()
    await made.put("/core/serviceaccounts/shop/cart", "sa-1")
    await made.put("/core/pods/shop/p", "pod-1")
    return made


async def test_a_token_names_its_account_and_what_it_is_bound_to(world):
    token = world.token(bound=(Reference("pod", "p", "pod-1"), Reference("node", "n", "node-1")))
    caller = await world.authenticator.authenticate(None, {"Authorization": f"Bearer {token}"})
    assert (caller.user, caller.uid) == ("system:serviceaccount:shop:cart", "sa-1")
    assert caller.groups == {"system:serviceaccounts", "system:serviceaccounts:shop", AUTHENTICATED}
    prefix = "authentication.kubernetes.io/"
    identity = jwt.decode(token, options={"verify_signature": False})["jti"]
    assert caller.extra == {
        f"{prefix}credential-id": (f"JTI={identity}",),
        f"{prefix}pod-name": ("p",),
        f"{prefix}pod-uid": ("pod-1",),
        f"{prefix}node-name": ("n",),
        f"{prefix}node-uid": ("node-1",),
    }


async def test_a_token_counts_until_it_ends_and_says_when(world):
    token, ends = world.tokens.issue("shop", "cart", "sa-1", life_s=600)
    assert ends == "2026-01-01T00:10:00Z"
    world.clock.advance(599)
    await world.authenticator.token(token)
    world.clock.advance(60)
    assert "expired" in await world.refused(token)


@pytest.mark.parametrize("gone", ["/core/serviceaccounts/shop/cart", "/core/pods/shop/p"])
async def test_a_token_ends_with_its_account_and_with_its_pod(world, gone):
    token = world.token(bound=(Reference("pod", "p", "pod-1"),))
    await world.authenticator.token(token)
    await world.remove(gone)
    assert "no longer exists" in await world.refused(token)
    await world.put(gone, "another")
    assert "deleted and recreated" in await world.refused(token)


async def test_a_pod_that_stops_keeps_its_token_for_a_minute_more(world):
    token = world.token(bound=(Reference("pod", "p", "pod-1"),))
    await world.put("/core/pods/shop/p", "pod-1", deletionTimestamp="2026-01-01T00:00:30Z")
    world.clock.advance(80)
    await world.authenticator.token(token)
    world.clock.advance(20)
    assert "being deleted" in await world.refused(token)


async def test_a_member_that_is_behind_looks_again_before_it_refuses(world):
    await world.refused(world.tokens.issue("shop", "new", "sa-2")[0])
    assert world.barriers == 1
    await world.authenticator.token(world.token())
    assert world.barriers == 1  # nobody waits for what is there


async def test_a_token_is_for_its_audiences_only(world):
    token = world.token(audiences=("vault", "bank"))
    assert "audiences are" in await world.refused(token)
    assert (await world.authenticator.token(token, ("bank", "post")))[1] == ("bank",)
    assert (await world.authenticator.token(world.token()))[1] == (ISSUER,)
    assert "not bank" in await world.refused("hush", "bank")


async def test_only_tokens_of_our_keys_and_issuers_count(world):
    claims = jwt.decode(world.token(), options={"verify_signature": False})
    foreign = ServiceAccountKeys(service_account_keys.derived(CertificateAuthority.create(ManualClock())[1].key))
    for token in (
        foreign.sign(claims),
        KEYS.sign({**claims, "iss": "https://elsewhere"}),
        jwt.encode(claims, None, algorithm="none"),
        jwt.encode(claims, jwt.Key.load("x" * 32, "HS256")),
        world.token()[:-4] + "AAAA",
        "a.b.c",
        "",
    ):
        await world.refused(token)
    # a former issuer's tokens are still valid
    await world.authenticator.token(KEYS.sign({**claims, "iss": "https://old"}))


async def test_a_legacy_token_counts_while_its_secret_holds_it(world):
    token = world.tokens.issue_legacy("shop", "cart", "sa-1", "s")
    import base64

    async def hold(value: str, **metadata: str) -> None:
        document = {"metadata": {"uid": "x", **metadata}, "data": {"token": base64.b64encode(value.encode()).decode()}}
        await world.store.commit([Txn((Put("/core/secrets/shop/s", msgspec.json.encode(document)),))])

    assert "no longer exists" in await world.refused(token)
    await hold(token)
    assert (await world.authenticator.token(token))[0].user == "system:serviceaccount:shop:cart"
    await hold(token, deletionTimestamp="2026-01-01T00:00:00Z")
    assert "no longer exists" in await world.refused(token)
    await hold("another")
    assert "a different token" in await world.refused(token)


async def test_a_member_that_is_behind_reads_a_legacy_tokens_secret_again(world, monkeypatch):
    token = world.tokens.issue_legacy("shop", "cart", "sa-1", "s")
    secret = msgspec.json.encode({"metadata": {}, "data": {"token": token.encode()}})
    missed = Txn((Put("/core/secrets/shop/s", secret),))
    monkeypatch.setattr(world.store, "barrier", lambda: world.store.commit([missed]))
    assert (await world.authenticator.token(token))[0].user == "system:serviceaccount:shop:cart"


async def test_join_tokens_and_static_tokens_name_their_holders(world):
    joining = (await world.join.create(uses=1)).token
    for _ in range(2):  # authenticating with it does not count as a use
        caller = await world.authenticator.of_token(joining)
    assert (caller.user, caller.groups) == (f"system:bootstrap:{joining[:6]}", {"system:bootstrappers", AUTHENTICATED})
    world.clock.advance(25 * 3600)
    await world.refused(joining)
    caller = await world.authenticator.of_token("hush")
    assert (caller.user, caller.uid, caller.groups) == ("jane", "7", {"dev", "ops", AUTHENTICATED})


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("a,b", "line 1: needs at least three"),
        (",u,1", "must not be empty"),
        ("a,b,c\na,d,e", "line 2: duplicate token"),
    ],
)
def test_a_wrong_line_of_the_token_file_is_named(text, words):
    with pytest.raises(ValueError, match=words):
        parse(text, "file")


async def test_bad_credentials_are_refused_and_none_are_anonymous(world):
    with pytest.raises(ApiError) as refusal:
        await world.authenticator.authenticate(None, {"Authorization": "Bearer nobody"})
    assert (refusal.value.code, refusal.value.message) == (401, "Unauthorized")
    assert (await world.authenticator.authenticate(None, {})).is_anonymous


def test_a_bearer_token_comes_by_header_or_as_browsers_send_it():
    assert bearer({"authorization": "bearer  x "}) == "x"
    assert bearer({"Authorization": "Basic eA=="}) is None
    assert bearer({"Sec-WebSocket-Protocol": "v5.channel.k8s.io, base64url.bearer.authorization.k8s.io.aMOk"}) == "hä"
    for headers in (
        {"Authorization": "Bearer "},
        {"Sec-WebSocket-Protocol": "base64url.bearer.authorization.k8s.io.x"},
    ):
        with pytest.raises(ApiError):
            bearer(headers)


def test_every_member_derives_the_same_key_and_a_rotation_ends_no_token(tmp_path):
    (tmp_path / "ca.key").write_bytes(PEM)
    before = service_account_keys.load(tmp_path)
    ring = service_account_keys.KeyRing(tmp_path)
    assert ring.keys.verified(KEYS.sign({"a": "b"})) == {"a": "b"}
    token = KEYS.sign({"iss": ISSUER})
    assert before.verified(token) == {"iss": ISSUER}
    (tmp_path / service_account_keys.FILE).write_bytes(service_account_keys.rotated(b""))
    after = service_account_keys.load(tmp_path)
    assert after.verified(token) == {"iss": ISSUER}
    with pytest.raises(UnknownKeyError):
        before.verified(after.sign({"iss": ISSUER}))
    (tmp_path / service_account_keys.FILE).write_bytes(
        service_account_keys.rotated((tmp_path / service_account_keys.FILE).read_bytes())
    )
    newest = service_account_keys.load(tmp_path)
    assert newest.verified(after.sign({"a": "b"})) == {"a": "b"}
    assert len(newest.jwks()["keys"]) == 3
    assert ring.keys.verified(newest.sign({"c": "d"})) == {"c": "d"}  # read again when it changed
    (tmp_path / service_account_keys.FILE).write_text("no PEM-encoded key")
    assert ring.keys.verified(newest.sign({"c": "d"})) == {"c": "d"}  # what cannot be read changes nothing


def test_published_keys_verify_tokens_elsewhere():
    token = KEYS.sign({"iss": ISSUER, "aud": "me", "exp": int(dt.datetime(2100, 1, 1, tzinfo=dt.UTC).timestamp())})
    published = jwt.PyJWKSet.from_dict(KEYS.jwks())
    key = published[jwt.get_unverified_header(token)["kid"]]
    assert jwt.decode(token, key, audience="me")["iss"] == ISSUER


async def test_a_cached_token_is_refused_once_its_signing_key_is_removed(world):
    token = world.token()
    await world.authenticator.token(token)
    world.keys = ServiceAccountKeys(service_account_keys.derived(CertificateAuthority.create(world.clock)[1].key))
    await world.refused(token)


async def test_a_token_from_the_future_is_refused(world):
    claims = world.tokens.claims(world.token())
    assert "not valid yet" in await world.refused(world.tokens.keys.sign(claims | {"nbf": claims["nbf"] + 60}))


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"spec": {"boundObjectRef": {"kind": "Pod", "name": "web"}}}, "it runs with serviceaccount"),
        ({"metadata": {"namespace": "other"}}, "does not match the namespace on the URL"),
        ({"spec": {"expirationSeconds": 1 << 33}}, "larger than"),
        ({"spec": {"audiences": "vault"}}, "list of strings"),
    ],
)
async def test_no_token_is_issued_for_an_invalid_request(api, world, body, message):
    await api.client.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "robot"}})
    await api.pod("web")
    api.context.actions["serviceaccounts", "token"] = TokenRequests(api.context, world.tokens)
    request = api.client.create_request(body, "default", subresource="token", name="robot")
    request.type.resource = "serviceaccounts"
    with pytest.raises(ApiError, match=message):
        await api.handlers.create(request, api.admin)
