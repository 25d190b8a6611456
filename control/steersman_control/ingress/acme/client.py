"""The ACME protocol, through the `acme` library. Import this module only when an order is due: the library is large.

The library blocks, so each request runs in a thread. All waiting happens on the event loop, where it can be cancelled.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
import re
import ssl
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from email.utils import parsedate_to_datetime
from typing import Any, Final

import josepy.errors
import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography.hazmat.primitives import serialization
from josepy.jwa import ES256
from josepy.jwk import JWKEC
from requests.adapters import HTTPAdapter

from steersman.clock import Clock
from steersman.version import VERSION
from steersman_common.transport import networkerrors
from steersman_common.transport.tls import system_bundle
from steersman_control.ingress.acme.orders import Challenge, HostsFailedError, OrderError, new_key
from steersman_control.ingress.acme.settings import AcmeSettings

log = logging.getLogger(__name__)

REQUEST_TIMEOUT_S: Final = 15
ORDER_TIMEOUT_S: Final = 180
POLL_S: Final = 1.0
NONCE_ATTEMPTS: Final = 5  # the library also retries each attempt once
RATE_LIMITED_S: Final = 3600.0  # the delay after a rate limit error without Retry-After
# Let's Encrypt refuses an address at example.com, or without a public suffix. It needs none.
REFUSED_CONTACT: Final = ("invalidContact", "unsupportedContact", "invalidEmail")

Publish = Callable[[Collection[Challenge]], Awaitable[None]]


class _Network(client.ClientNetwork):
    """Remembers the latest Retry-After header, which the library's errors lack, and retries rejected nonces."""

    retry_after = ""

    def _send_request(self, *args: Any, **kwargs: Any) -> requests.Response:
        self.retry_after = ""
        response = super()._send_request(*args, **kwargs)
        self.retry_after = response.headers.get("Retry-After", "")
        return response

    def post(self, *args: Any, **kwargs: Any) -> requests.Response:
        for _ in range(NONCE_ATTEMPTS - 1):
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":
                    raise
        return super().post(*args, **kwargs)


class _Adapter(HTTPAdapter):
    """Verifies servers with the given context. urllib3's own rejects many private CAs since Python 3.13."""

    def __init__(self, context: ssl.SSLContext) -> None:
        super().__init__()
        self._context = context

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*args, **kwargs)
        return host, {**pool, "ssl_context": self._context}


class Account:
    """The cluster's account at the CA. It is registered with the first order, and again after any failure."""

    def __init__(self, settings: AcmeSettings, key_pem: bytes, clock: Clock) -> None:
        self._settings = settings
        self._clock = clock
        self._key = JWKEC(key=serialization.load_pem_private_key(key_pem, None))
        trusted: Any = str(settings.ca_file or system_bundle() or "") or True
        self._network = _Network(
            self._key,
            alg=ES256,
            verify_ssl=trusted,
            user_agent=f"steersman/{VERSION}",
            timeout=REQUEST_TIMEOUT_S,
        )
        # This context starts without CAs. requests adds those of `verify_ssl`.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        self._network.session.mount("https://", _Adapter(context))
        self._client: client.ClientV2 | None = None

    def close(self) -> None:
        self._network.session.close()

    async def order(self, hosts: Collection[str], publish: Publish) -> tuple[bytes, bytes]:
        """Return a certificate chain and its new key. `publish` returns when the proxies answer the challenges.

        Raises:
            HostsFailedError: the CA refused some hosts, or could not validate them.
            OrderError: any other failure.
        """
        try:
            async with asyncio.timeout(ORDER_TIMEOUT_S):
                return await self._order(hosts, publish)
        except TimeoutError:
            raise OrderError(f"the CA did not finish the order within {ORDER_TIMEOUT_S} seconds") from None
        except messages.Error as error:
            self._client = None
            if error.code == "rateLimited":
                raise OrderError(_describe(error), self._retry_after_s() or RATE_LIMITED_S) from None
            if refused := _refused_hosts(error, hosts):
                raise HostsFailedError(refused) from None
            raise OrderError(_describe(error), self._retry_after_s()) from None
        except (errors.Error, josepy.errors.Error, OSError, ValueError, KeyError) as error:
            self._client = None
            hint = (
                ". If it has a private CA, set --acme-ca-file"
                if isinstance(error, requests.exceptions.SSLError)
                else ""
            )
            message = f"cannot use the ACME directory {self._settings.directory}{hint}: {networkerrors.describe(error)}"
            raise OrderError(message, self._retry_after_s()) from None

    async def _order(self, hosts: Collection[str], publish: Publish) -> tuple[bytes, bytes]:
        ca = self._client = self._client or await asyncio.to_thread(self._register)
        key = new_key()
        order = await asyncio.to_thread(ca.new_order, crypto_util.make_csr(key, sorted(hosts)))
        pending = {
            authorization.body.identifier.value: (authorization, _http_challenge(authorization))
            for authorization in order.authorizations
            if authorization.body.status != messages.STATUS_VALID
        }
        if pending:
            await self._validate(ca, pending, publish)
        while order.body.status == messages.STATUS_PENDING:
            order = await self._poll_order(ca, order)
        if order.body.status == messages.STATUS_READY:
            order = await asyncio.to_thread(ca.begin_finalization, order)
        while order.body.status == messages.STATUS_PROCESSING:
            order = await self._poll_order(ca, order)
        if order.body.status != messages.STATUS_VALID or not order.body.certificate:
            raise order.body.error or OrderError(f"the CA set the order's status to {order.body.status.name}")
        return (await self._fetch(ca, order.body.certificate)).content, key

    def _register(self) -> client.ClientV2:
        network = self._network
        network.account = None
        ca = client.ClientV2(client.ClientV2.get_directory(self._settings.directory, network), network)
        try:
            _open_account(ca, self._settings.email)
        except messages.Error as error:
            if error.typ.rpartition(":")[2] not in REFUSED_CONTACT:
                raise
            log.warning("the CA refuses the address of --acme-email, so its account gets none: %s", error.detail)
            network.account = None
            _open_account(ca, None)
        return ca

    async def _validate(self, ca: client.ClientV2, pending: Mapping[str, tuple[Any, Any]], publish: Publish) -> None:
        await publish(
            [
                Challenge(host, offer.chall.path, offer.chall.validation(self._key))
                for host, (_, offer) in pending.items()
            ]
        )
        for _, offer in pending.values():
            if offer.status == messages.STATUS_PENDING:  # a previous leader may have answered it
                await asyncio.to_thread(ca.answer_challenge, offer, offer.chall.response(self._key))
        failed = {}
        for host, (authorization, _) in pending.items():
            while (
                authorization := (await asyncio.to_thread(ca.poll, authorization))[0]
            ).body.status == messages.STATUS_PENDING:
                await asyncio.sleep(max(POLL_S, self._retry_after_s()))
            if authorization.body.status != messages.STATUS_VALID:
                reasons = [_describe(offer.error) for offer in authorization.body.challenges if offer.error]
                failed[host] = next(iter(reasons), f"the authorization is {authorization.body.status.name}")
        if failed:
            raise HostsFailedError(failed, validated=True)

    async def _poll_order(self, ca: client.ClientV2, order: Any) -> Any:
        await asyncio.sleep(max(POLL_S, self._retry_after_s()))
        return order.update(body=messages.Order.from_json((await self._fetch(ca, order.uri)).json()))

    async def _fetch(self, ca: client.ClientV2, url: str) -> requests.Response:
        """RFC 8555's POST-as-GET."""
        return await asyncio.to_thread(self._network.post, url, None, new_nonce_url=ca.directory["newNonce"])

    def _retry_after_s(self) -> float:
        header = self._network.retry_after
        if header.isdecimal():
            return float(header)
        with suppress(ValueError):
            return max((parsedate_to_datetime(header).replace(tzinfo=dt.UTC) - self._clock.now()).total_seconds(), 0.0)
        return 0.0


def _http_challenge(authorization: Any) -> Any:
    for offer in authorization.body.challenges:
        if isinstance(offer.chall, challenges.HTTP01):
            return offer
    raise HostsFailedError({authorization.body.identifier.value: "the CA offers no HTTP-01 challenge"})


def _refused_hosts(error: messages.Error, hosts: Collection[str]) -> dict[str, str]:
    """Return the reason for each host that the CA refused.

    A CA lists several refused hosts as subproblems, but may name a single one only in the error's text.
    """
    if error.subproblems:
        return {problem.identifier.value: _describe(problem) for problem in error.subproblems if problem.identifier}
    words = re.findall(r"[-\w.]{0,253}\w", error.detail or "") if error.code in ("rejectedIdentifier", "caa") else []
    return {host: _describe(error) for host in hosts if host in words}


def _describe(error: messages.Error) -> str:
    return f"{error.detail or error.description} ({error.typ.rpartition(':')[2]})"


def _open_account(ca: client.ClientV2, email: str | None) -> None:
    """Create the key's account, or find it and update its contact."""
    registration = messages.NewRegistration.from_data(email=email, terms_of_service_agreed=True)
    try:
        ca.new_account(registration)
    except errors.ConflictError as existing:
        account = ca.query_registration(
            messages.RegistrationResource(uri=existing.location, body=messages.Registration())
        )
        if email and account.body.contact and account.body.contact != registration.contact:
            ca.update_registration(account, messages.Registration(contact=registration.contact))
