"""Back-off and rate limits for orders. Pure. The issuer stores the ledger, so that a new leader continues with it.

The limits are just below those of Let's Encrypt. Times are seconds since the Unix epoch.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

import msgspec

from steersman_control.ingress.claims import digest

MINUTE, HOUR, DAY = 60, 3600, 86400
# The delay after each consecutive failure. This makes four attempts in the first hour, and Let's Encrypt allows five
# failures per host.
BACKOFF_S: Final = (MINUTE, 5 * MINUTE, 15 * MINUTE, HOUR, HOUR, 2 * HOUR, 4 * HOUR, 6 * HOUR)
RETRY_GAP_S: Final = 10  # between attempts that a user asks for
MAX_RETRY_AFTER_S: Final = 7 * DAY
# Let's Encrypt allows 300 orders, and one attempt can place two.
MAX_ORDERS, MAX_NAMESPACE_ORDERS, ORDER_WINDOW_S = 140, 70, 3 * HOUR
# Let's Encrypt allows 5 certificates for the same hosts. The fifth is reserved for a renewal.
MAX_DUPLICATES, DUPLICATE_WINDOW_S = 4, 7 * DAY
MAX_ENTRIES, MAX_MESSAGE = 800, 700  # a ConfigMap holds 1 MiB


class Failure(msgspec.Struct):
    """The unsuccessful attempts for one set of hosts.

    Attributes:
        retry: a digest of the annotations with which users ask for another attempt.
        rate_limited_until: the end of the CA's Retry-After. A user's retry does not shorten it.
    """

    count: int
    at: float
    message: str
    retry: str
    rate_limited_until: float = 0.0


class Delay(NamedTuple):
    until: float
    reason: str


def key_of(directory: str, namespace: str, hosts: Iterable[str]) -> str:
    """Return a certificate's key in the ledger. It stays the same if the Ingress or Secret is recreated."""
    return digest(directory, namespace, *sorted(hosts))


class Ledger(msgspec.Struct):
    """The recent orders and their outcomes.

    Attributes:
        failures: the failed attempts of each certificate, by `key_of`.
        issued: when certificates other than renewals were issued, by `key_of`.
        attempts: the time and the namespace of each recent attempt.
    """

    failures: dict[str, Failure] = {}
    issued: dict[str, list[float]] = {}
    attempts: list[tuple[float, str]] = []

    def delay(self, key: str, namespace: str, retry: str, now: float, *, renewal: bool) -> Delay | None:
        """Return the longest delay that currently blocks an attempt, or None."""
        delays = []
        if (failure := self.failures.get(key)) is not None:
            pause = BACKOFF_S[min(failure.count, len(BACKOFF_S)) - 1] if failure.retry == digest(retry) else RETRY_GAP_S
            delays.append(Delay(max(failure.at + pause, failure.rate_limited_until), failure.message))
        if not renewal and len(issued := self.issued.get(key, ())) >= MAX_DUPLICATES:
            reason = (
                f"{MAX_DUPLICATES} certificates for these hosts were issued within a week, and the CA's rate limit is "
                "near. Find out what deletes the Secret"
            )
            delays.append(Delay(issued[-MAX_DUPLICATES] + DUPLICATE_WINDOW_S, reason))
        namespace_attempts = [attempt for attempt in self.attempts if attempt[1] == namespace]
        for attempts, limit, scope in (
            (self.attempts, MAX_ORDERS, "cluster"),
            (namespace_attempts, MAX_NAMESPACE_ORDERS, "namespace"),
        ):
            if len(attempts) >= limit:
                reason = f"this {scope} has reached its rate limit of {limit} orders in {ORDER_WINDOW_S // HOUR} hours"
                delays.append(Delay(attempts[-limit][0] + ORDER_WINDOW_S, reason))
        return max((delay for delay in delays if delay.until > now), default=None)

    def begin(self, key: str, namespace: str, retry: str, now: float) -> None:
        """Count an attempt as failed in advance, so that leaders that crash during it still back off."""
        count = self.failures[key].count if key in self.failures else 0
        self.failures[key] = Failure(count + 1, now, "the order was interrupted by a change of leader", digest(retry))
        self.attempts.append((now, namespace))

    def fail(self, key: str, message: str, now: float, retry_after_s: float = 0.0) -> None:
        failure = self.failures[key]
        plain = re.sub(r"[^ -~]|\\", "?", message[:MAX_MESSAGE]).replace('"', "'")  # one byte each in JSON
        failure.at, failure.message = now, plain
        failure.rate_limited_until = now + min(retry_after_s, MAX_RETRY_AFTER_S)

    def succeed(self, key: str) -> None:
        self.failures.pop(key, None)

    def count_issued(self, key: str, now: float) -> None:
        self.issued.setdefault(key, []).append(now)

    def rewind(self, now: float) -> None:
        """Move the entries that a wrong clock dated in the future to `now`, so that their delays end."""
        for failure in self.failures.values():
            if failure.at > now:
                failure.rate_limited_until -= failure.at - now
                failure.at = now
        self.issued = {key: [min(time, now) for time in times] for key, times in self.issued.items()}
        self.attempts = [(min(time, now), namespace) for time, namespace in self.attempts]

    def prune(self, active_keys: Collection[str], now: float) -> None:
        """Drop the entries that no longer affect back-off or rate limits."""
        failures = [
            (key, failure)
            for key, failure in self.failures.items()
            if key in active_keys or now < max(failure.at + DAY, failure.rate_limited_until)
        ]
        self.failures = dict(sorted(failures, key=lambda item: item[1].at)[-MAX_ENTRIES:])
        self.issued = {
            key: times[-MAX_DUPLICATES:] for key, times in self.issued.items() if now < times[-1] + DUPLICATE_WINDOW_S
        }
        self.attempts = [attempt for attempt in self.attempts if now < attempt[0] + ORDER_WINDOW_S]
