"""The leader's loop that orders certificates, one at a time, and reports the outcome as events.

Only the order in progress is lost when the leader changes. A new leader finds the certificates in their Secrets, and the
back-off in the ledger.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Final

from steersman import ApiError, AsyncClient, Cache
from steersman._reconciliation.events import EventRecorder, reference
from steersman._wallclock import Alarm
from steersman.clock import Clock, rfc3339
from steersman.types import Secret
from steersman.types.proxy import Port
from steersman_common.annotations import EVENT_SECRET
from steersman_common.network.ingressevents import CERTIFICATE_FAILED
from steersman_control.ingress.acme import secrets
from steersman_control.ingress.acme.ledger import Ledger, key_of
from steersman_control.ingress.acme.orders import Challenge, HostsFailedError, OrderError, wait_for_proxies
from steersman_control.ingress.acme.requests import Request
from steersman_control.ingress.acme.secrets import RENEW_AT, URGENT_AT, Certificate
from steersman_control.ingress.acme.settings import ISSUED, ORDERED, AcmeSettings
from steersman_control.ingress.acme.storage import Storage
from steersman_control.ingress.ingresses import HTTP_PORT
from steersman_control.ingress.rules import Rule
from steersman_control.views.expiredwarnings import on_warning_expired
from steersman_control.views.kinds import EventAge

if TYPE_CHECKING:
    from steersman_control.ingress.acme.client import Account

log = logging.getLogger(__name__)

ACTOR: Final = "acme-issuer"
# Delays the first order, because the same Helm release may still create the Secret or a cert-manager Certificate.
SETTLE_S = 5.0
MAX_SLEEP_S: Final = 60.0
MIN_PAUSE_S: Final = 0.5  # between rounds; also lets the Ingress controller see the Secret that was just written
RESTART_DELAY_S: Final = 10.0
PROBED_NODES: Final = 8


def renewal_time(hosts: frozenset[str], current: Certificate | None, directory: str) -> dt.datetime | None:
    """Return when the current certificate is due for renewal, or None if these hosts need a new certificate now."""
    if current is None or current.directory != directory or not hosts <= current.hosts:
        return None
    return current.at(RENEW_AT)


def fallback_hosts(
    hosts: frozenset[str], failed: frozenset[str], current: Certificate | None, directory: str, now: dt.datetime
) -> frozenset[str]:
    """Return the hosts to order without the `failed` ones, so that a broken host does not block the rest. May be empty."""
    working = hosts - failed
    renewal = renewal_time(working, current, directory)
    if working == hosts or (renewal is not None and now < renewal):
        return frozenset()
    if current is not None and current.hosts & failed and now < current.at(URGENT_AT):
        return frozenset()  # keep the current certificate, which covers the failed hosts: they may recover
    return working


class Issuer:
    """Orders and renews certificates while this member is the leader.

    Args:
        secret_of: returns the Secret of a key.
        nodes: returns the addresses of the nodes that run a proxy.
        routes_changed: is called when the result of `add_routes` changes.
    """

    def __init__(
        self,
        settings: AcmeSettings,
        client: AsyncClient,
        clock: Clock,
        secret_of: Callable[[str], Secret | None],
        nodes: Callable[[], Sequence[str]],
        routes_changed: Callable[[], None],
    ) -> None:
        self._settings = settings
        self._storage = Storage(client.acting_as(ACTOR))
        self._events = EventRecorder(client, ACTOR, clock)
        self._clock = clock
        self._secret_of = secret_of
        self._nodes = nodes
        self._routes_changed = routes_changed
        self._requests: dict[str, Request] = {}
        self._first_seen: dict[str, float] = {}
        self._changed = asyncio.Event()
        self._challenges: Collection[Challenge] = ()
        self._silent_nodes: Sequence[str] = ()  # nodes that did not answer the latest challenges
        self._reported: dict[tuple[str, str], str] = {}  # the last warning, by Secret and object
        self._account: Account | None = None

    # --- for the Ingress controller ---

    def follow(self, requests: Iterable[Request]) -> None:
        now = self._clock.now().timestamp()
        self._requests = {request.secret: request for request in requests}
        self._first_seen = {secret: self._first_seen.get(secret, now) for secret in self._requests}
        self._changed.set()

    def follow_warnings(self, warnings: Cache[EventAge]) -> None:
        def warn_again(uid: str) -> None:
            self._reported = {key: message for key, message in self._reported.items() if key[1] != uid}
            self._changed.set()

        on_warning_expired(warnings, ACTOR, warn_again)

    def add_routes(
        self, tables: Mapping[str, list[Rule]], ports: tuple[Port, ...]
    ) -> tuple[dict[str, list[Rule]], tuple[Port, ...]]:
        """Add the challenges. Port 80 stays open for them even if no Gateway has an HTTP listener."""
        open_ports = {port.number for port in ports if port.protocol == "TCP"}
        challenges = {challenge.host: challenge for challenge in self._challenges}
        tables = dict(tables)
        for host, port in self._challenge_ports():
            if port.number not in open_ports:
                open_ports.add(port.number)
                ports = (port, *ports)
            if host in challenges:
                table = port.chains[0].table
                tables[table] = [*tables.get(table, ()), challenges[host].rule()]
        return tables, ports

    def _challenge_ports(self) -> Iterable[tuple[str, Port]]:
        return dict.fromkeys(host_and_port for request in self._requests.values() for host_and_port in request.ports)

    async def run(self) -> None:
        """Keep the certificates current, until cancelled. A failure here does not stop the Ingress controller."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._events.run())
            while True:
                try:
                    await self._keep_current(await self._storage.load_ledger())
                except Exception:
                    log.exception("the ACME issuer failed and will be restarted")
                finally:
                    if self._account is not None:
                        self._account.close()
                        self._account = None
                await asyncio.sleep(RESTART_DELAY_S)

    # --- deciding ---

    async def _keep_current(self, ledger: Ledger) -> None:
        alarm = Alarm(self._clock)
        while True:
            self._changed.clear()
            request, pause_s = await self._next(ledger)
            if request is not None:
                await self._attempt(request, ledger)
            else:
                await alarm.wait(pause_s, self._changed.wait)
            await asyncio.sleep(MIN_PAUSE_S)

    async def _next(self, ledger: Ledger) -> tuple[Request | None, float]:
        """Return the next due request (renewals first) or None, and how long to sleep.

        Also report the requests that must wait.
        """
        unsettled = any(request.problems or self._is_due(request) for request in self._requests.values())
        cert_manager_secrets = await self._storage.cert_manager_secrets() if unsettled else set()
        now = self._clock.now().timestamp()
        ledger.rewind(now)
        self._first_seen = {secret: min(seen, now) for secret, seen in self._first_seen.items()}
        due: list[tuple[bool, float, Request]] = []
        wake_at, problems = now + MAX_SLEEP_S, {}
        for request in self._requests.values():
            if request.secret in cert_manager_secrets:
                continue
            problems[request.secret] = list(request.problems)
            if not request.hosts:
                continue
            renewal = renewal_time(request.hosts, self._current(request), self._settings.directory)
            start = self._first_seen[request.secret] + SETTLE_S if renewal is None else renewal.timestamp()
            delay = ledger.delay(self._key(request), request.namespace, request.retry, now, renewal=renewal is not None)
            if now < start:
                wake_at = min(wake_at, start)
            elif delay is not None:
                wake_at = min(wake_at, delay.until)
                next_attempt = rfc3339(dt.datetime.fromtimestamp(delay.until, dt.UTC))
                problems[request.secret].append(f"{delay.reason}. Next attempt: {next_attempt}")
            else:
                due.append((renewal is None, start, request))
        self._report(problems)
        return min(due, key=lambda item: item[:2])[2] if due else None, wake_at - now

    def _is_due(self, request: Request) -> bool:
        renewal = renewal_time(request.hosts, self._current(request), self._settings.directory)
        return renewal is None or renewal <= self._clock.now()

    def _current(self, request: Request) -> Certificate | None:
        return secrets.certificate_in(self._secret_of(request.secret))

    def _key(self, request: Request, hosts: Iterable[str] = ()) -> str:
        return key_of(self._settings.directory, request.namespace, hosts or request.hosts)

    # --- ordering ---

    async def _attempt(self, request: Request, ledger: Ledger) -> None:
        key, now = self._key(request), self._clock.now().timestamp()
        ledger.begin(key, request.namespace, request.retry, now)
        ledger.prune(set(map(self._key, self._requests.values())), now)
        await self._storage.save_ledger(ledger)
        self._record(request, ORDERED, f"ordering a certificate for {', '.join(sorted(request.hosts))}")
        try:
            await self._issue(request, request.hosts, ledger)
        except OrderError as error:
            message = str(error)
            if isinstance(error, HostsFailedError):
                if self._silent_nodes:
                    message += f". The leader got no answer to the challenge from the proxy of {self._silent_nodes[0]}"
                await self._issue_without(request, error.hosts, ledger)
            log.warning("cannot get a certificate for Secret %s: %s", request.secret, message)
            ledger.fail(key, message, self._clock.now().timestamp(), error.retry_after_s)
        else:
            ledger.succeed(key)
        await self._storage.save_ledger(ledger)

    async def _issue_without(self, request: Request, failed: frozenset[str], ledger: Ledger) -> None:
        """Order a certificate for the hosts that did not fail, if `fallback_hosts` and the rate limits allow it."""
        current, directory, now = self._current(request), self._settings.directory, self._clock.now()
        hosts = fallback_hosts(request.hosts, failed, current, directory, now)
        renewal = renewal_time(hosts, current, directory) is not None
        if hosts and not ledger.delay(
            self._key(request, hosts), request.namespace, "", now.timestamp(), renewal=renewal
        ):
            try:
                await self._issue(request, hosts, ledger)
            except OrderError as error:
                log.warning("cannot get a certificate for the other hosts of Secret %s: %s", request.secret, error)

    async def _issue(self, request: Request, hosts: frozenset[str], ledger: Ledger) -> None:
        """Order a certificate and store it. Raises OrderError."""
        directory = self._settings.directory
        is_renewal = renewal_time(hosts, self._current(request), directory) is not None
        # Do not order a certificate that cannot be stored, for example because of a quota.
        if not await self._store(request, b"trial", b"trial", dry_run=True):
            return
        self._silent_nodes = ()
        try:
            chain, key = await (await self._open_account()).order(hosts, self._publish)
        finally:
            self._challenges = ()
            self._routes_changed()
        if not is_renewal:
            ledger.count_issued(self._key(request, hosts), self._clock.now().timestamp())
        try:
            certificate = secrets.parse(chain, directory)
        except ValueError as error:
            raise OrderError(f"the CA sent an invalid certificate: {error}") from None
        if not await self._store(request, chain, key):
            return
        expires, renewal = rfc3339(certificate.not_after), renewal_time(hosts, certificate, directory)
        if renewal is None or renewal <= self._clock.now():  # without back-off, this would be ordered again at once
            raise OrderError(
                f"the new certificate lacks a host, or is already old: it expires at {expires}. Check the clocks"
            )
        log.info("stored a certificate in Secret %s, valid until %s", request.secret, expires)
        self._record(request, ISSUED, f"the certificate for {', '.join(sorted(hosts))} is valid until {expires}")

    async def _store(self, request: Request, chain: bytes, key: bytes, *, dry_run: bool = False) -> bool:
        try:
            if request.secret not in self._requests or request.secret in await self._storage.cert_manager_secrets():
                return False
            contents = secrets.contents(chain, key, self._settings.directory)
            return await self._storage.write_secret(request, contents, dry_run=dry_run)
        except ApiError as error:
            raise OrderError(f"cannot write the Secret: {error.message}") from None

    async def _open_account(self) -> Account:
        if self._account is None:
            client = await asyncio.to_thread(import_module, "steersman_control.ingress.acme.client")
            try:
                self._account = client.Account(self._settings, await self._storage.account_key(), self._clock)
            except (ValueError, TypeError) as error:
                raise OrderError(f"the Secret kube-system/acme-account is damaged, delete it: {error}") from None
        return self._account

    async def _publish(self, challenges: Collection[Challenge]) -> None:
        """Serve the challenges on the nodes' proxies, and wait for them to answer.

        The order continues even if they do not, because a firewall may block only the leader's probes.
        """
        self._challenges = challenges
        self._routes_changed()
        probed = next(iter(challenges))
        port = next((port.number for host, port in self._challenge_ports() if host == probed.host), HTTP_PORT)
        self._silent_nodes = await wait_for_proxies(probed, port, self._nodes()[:PROBED_NODES])
        await asyncio.sleep(MIN_PAUSE_S)  # give the nodes that were not probed time to get the routes

    # --- reporting ---

    def _record(self, request: Request, reason: str, message: str) -> None:
        for obj in request.objects.values():
            self._events.record(
                reference(obj),
                "Normal",
                reason,
                f"Secret {request.name}: {message}",
                annotations={EVENT_SECRET: request.name},
            )
            self._reported.pop((request.secret, obj.uid), None)

    def _report(self, problems: Mapping[str, list[str]]) -> None:
        reported = {}
        for secret, reasons in problems.items():
            request = self._requests[secret]
            message = f"Secret {request.name}: {'; '.join(reasons)}"
            if not reasons:
                continue
            for obj in request.objects.values():
                if self._reported.get((secret, obj.uid)) != message:
                    self._events.record(
                        reference(obj), "Warning", CERTIFICATE_FAILED, message, annotations={EVENT_SECRET: request.name}
                    )
                reported[secret, obj.uid] = message
        self._reported = reported
