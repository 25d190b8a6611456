"""ID tokens of an issuer outside the cluster."""

from __future__ import annotations

import asyncio
from unittest.mock import MagicMock

import aiohttp
import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from steersman.clock import ManualClock
from steersman_control.api.authentication.oidc import REFETCH_S, Oidc, OidcError, _Fetcher
from steersman_control.ca.service_account_keys import ServiceAccountKeys
from steersman_control.config.member import ConfigError, OidcConfig

ISSUER = "https://login.example.org"
FIRST, SECOND = (ServiceAccountKeys(rsa.generate_private_key(65537, 2048)) for _ in range(2))


class Issuer:
    """Answers discovery."""

    def __init__(self) -> None:
        self.keys = [FIRST]
        self.requests = 0
        self.away = False

    async def __call__(self, url: str) -> dict:
        self.requests += 1
        if self.away:
            raise OSError("no route")
        if url == f"{ISSUER}/.well-known/openid-configuration":
            return {"issuer": ISSUER, "jwks_uri": f"{ISSUER}/keys"}
        assert url == f"{ISSUER}/keys"
        return {"keys": [key for keys in self.keys for key in keys.jwks()["keys"]]}


class Login:
    def __init__(self, **flags: object) -> None:
        self.clock = ManualClock()
        self.issuer = Issuer()
        config = OidcConfig(issuer_url=ISSUER, client_id="kubectl", **flags)
        config.check()
        self.oidc = Oidc(config, self.clock, self.issuer)

    def token(self, keys: ServiceAccountKeys = FIRST, **claims: object) -> str:
        now = int(self.clock.now().timestamp())
        return keys.sign({"iss": ISSUER, "aud": "kubectl", "sub": "jane", "exp": now + 300, **claims})

    async def caller(self, keys: ServiceAccountKeys = FIRST, **claims: object):
        return await self.oidc.caller(self.token(keys, **claims))


async def test_user_and_groups_come_from_claims_with_their_prefixes():
    assert (await Login().caller()).user == f"{ISSUER}#jane"
    login = Login(username_claim="email", groups_claim="teams", groups_prefix="org:")
    caller = await login.caller(email="j@example.org", teams=["a", "b"])
    assert (caller.user, caller.groups) == ("j@example.org", {"org:a", "org:b", "system:authenticated"})
    assert (await Login(username_prefix="-").caller()).user == "jane"


@pytest.mark.parametrize(
    ("claims", "words"),
    [
        ({"aud": "other"}, "not issued for the client"),
        ({"exp": 1}, "expired"),
        ({"nbf": 9_999_999_999}, "not valid yet"),
        ({"sub": ""}, "lacks the username claim sub"),
        ({"hd": "elsewhere"}, "claim hd is not"),
    ],
)
async def test_a_token_that_does_not_fit_is_refused(claims, words):
    with pytest.raises(OidcError, match=words):
        await Login(required_claims={"hd": "example.org"}).caller(**{"hd": "example.org", **claims})


async def test_an_unverified_address_names_nobody():
    with pytest.raises(OidcError, match="not verified"):
        await Login(username_claim="email").caller(email="j@example.org", email_verified=False)


async def test_other_issuers_tokens_are_not_looked_at():
    login = Login()
    assert await login.oidc.caller(login.token(iss="https://other")) is None
    assert await login.oidc.caller("not recognized") is None
    assert login.issuer.requests == 0


async def test_keys_are_fetched_once_and_again_for_an_unknown_one_but_not_for_every_bad_token():
    login = Login()
    await login.caller()
    await login.caller()
    assert login.issuer.requests == 2
    login.issuer.keys = [FIRST, SECOND]
    for _ in range(3):
        with pytest.raises(OidcError, match="does not publish"):
            await login.caller(SECOND)
    assert login.issuer.requests == 2
    login.clock.advance(REFETCH_S)
    await login.caller(SECOND)
    login.issuer.away = True
    login.clock.advance(REFETCH_S)
    with pytest.raises(OidcError, match="cannot fetch the signing keys"):
        await login.caller(ServiceAccountKeys(rsa.generate_private_key(65537, 2048)))
    await login.caller(SECOND)  # known keys stay valid


async def test_a_forged_signature_and_an_algorithm_that_is_not_allowed_are_refused():
    login = Login()
    header, body, _ = login.token().split(".")
    _, _, other = login.token(sub="eve").split(".")
    with pytest.raises(OidcError, match="signature is invalid"):
        await login.oidc.caller(f"{header}.{body}.{other}")
    claims = jwt.decode(login.token(), options={"verify_signature": False})
    with pytest.raises(OidcError, match="signing algorithm HS256"):
        await login.oidc.caller(jwt.encode(claims, jwt.Key.load("x" * 32, "HS256")))


def test_flags_that_make_no_sense_are_refused():
    for flags in (
        {"issuer_url": "http://plain", "client_id": "x"},
        {"issuer_url": ISSUER, "client_id": ""},
        {"issuer_url": ISSUER, "client_id": "x", "signing_algorithms": ("none",)},
    ):
        with pytest.raises(ConfigError):
            OidcConfig(**flags).check()


async def test_a_document_that_arrives_in_several_chunks_is_read_whole(monkeypatch):
    loop = asyncio.get_running_loop()
    body = aiohttp.StreamReader(MagicMock(), 1 << 16, loop=loop)
    request = MagicMock()
    request.__aenter__.return_value = MagicMock(content=body)
    monkeypatch.setattr(aiohttp.ClientSession, "get", lambda *_, **__: request)
    body.feed_data(b'{"keys"')
    loop.call_soon(body.feed_data, b": []}")
    loop.call_soon(body.feed_eof)
    assert await _Fetcher("")("https://127.0.0.1/keys") == {"keys": []}


async def test_a_null_groups_claim_means_no_groups():
    assert (await Login(groups_claim="groups").caller(groups=None)).groups == {"system:authenticated"}


async def test_a_token_is_valid_from_a_minute_before_nbf_until_exp():
    login = Login()
    now = int(login.clock.now().timestamp())
    await login.caller(nbf=now + 60, exp=now)
    await login.caller(nbf=str(now), exp=str(now))
    for claims in ({"nbf": now + 61}, {"exp": now - 1}, {"nbf": "soon"}, {"exp": "nan"}, {"exp": None}):
        with pytest.raises(OidcError):
            await login.caller(**claims)


async def test_the_tokens_id_is_the_credential_id():
    assert (await Login().caller(jti="7")).extra == {"authentication.kubernetes.io/credential-id": ("JTI=7",)}


async def test_a_token_without_a_key_id_is_tried_with_every_key_also_after_a_rotation():
    login = Login()
    await login.caller()
    key = rsa.generate_private_key(65537, 2048)
    login.issuer.keys = [FIRST, ServiceAccountKeys(key)]
    login.clock.advance(REFETCH_S)
    claims = jwt.decode(login.token(), options={"verify_signature": False})
    assert (await login.oidc.caller(jwt.encode(claims, jwt.Key.load(key, "RS256")))).user == f"{ISSUER}#jane"


async def test_an_address_needs_no_email_verified_claim():
    assert (await Login(username_claim="email").caller(email="j@example.org")).user == "j@example.org"
