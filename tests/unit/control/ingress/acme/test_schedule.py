"""When certificates are ordered."""

from __future__ import annotations

import datetime as dt
import subprocess
import sys

import pytest

from steersman_control.ingress.acme.issuer import fallback_hosts, renewal_time
from steersman_control.ingress.acme.ledger import DAY, HOUR, MAX_DUPLICATES, MAX_NAMESPACE_ORDERS, RETRY_GAP_S, Ledger
from steersman_control.ingress.acme.secrets import Certificate
from steersman_control.ingress.acme.settings import from_flags

CA = "https://ca.test"
A, AB, B = frozenset("a"), frozenset("ab"), frozenset("b")


def day(number: int) -> dt.datetime:
    return dt.datetime(2026, 1, 1, tzinfo=dt.UTC) + dt.timedelta(days=number)


def certificate(hosts: frozenset[str]) -> Certificate:
    return Certificate(hosts, day(0), day(90), CA)


def test_a_new_host_or_ca_needs_a_certificate_now_and_a_removed_host_does_not():
    assert renewal_time(A, certificate(AB), CA) == day(60)
    assert renewal_time(AB, certificate(A), CA) is None
    assert renewal_time(A, certificate(A), "https://production.test") is None


@pytest.mark.parametrize(
    ("current", "today", "ordered"),
    [(None, 0, A), (A, 59, frozenset()), (A, 60, A), (AB, 80, frozenset()), (AB, 81, A)],
)
def test_a_broken_host_does_not_let_the_others_expire(current, today, ordered):
    assert fallback_hosts(AB, B, current and certificate(current), CA, day(today)) == ordered


def test_a_host_that_always_fails_stays_below_five_attempts_an_hour_and_is_never_given_up():
    ledger, now, attempts = Ledger(), 0.0, []
    while now < 30 * DAY:
        ledger.begin("key", "shop", "", now)
        ledger.prune({"key"}, now)
        attempts.append(now)
        now = ledger.delay("key", "shop", "", now, renewal=False).until
    assert attempts[4] > HOUR
    assert attempts[-1] - attempts[-2] == 6 * HOUR


def test_a_user_can_end_the_back_off_but_not_the_rate_limit_of_the_ca():
    ledger = Ledger()
    ledger.begin("key", "shop", "", 0)
    assert ledger.delay("key", "shop", "", RETRY_GAP_S, renewal=False)
    assert not ledger.delay("key", "shop", "again", RETRY_GAP_S, renewal=False)
    ledger.fail("key", "rate limited", 0, retry_after_s=2 * DAY)
    ledger.prune((), 1.5 * DAY)  # its Ingress is deleted, and then recreated
    assert ledger.delay("key", "shop", "again", 1.5 * DAY, renewal=True) == (2 * DAY, "rate limited")


def test_a_secret_that_keeps_being_deleted_leaves_room_for_a_renewal():
    ledger = Ledger()
    for _ in range(MAX_DUPLICATES):
        assert not ledger.delay("key", "shop", "", 0, renewal=False)
        ledger.count_issued("key", 0)
    assert ledger.delay("key", "shop", "", 0, renewal=False).until == 7 * DAY
    assert not ledger.delay("key", "shop", "", 0, renewal=True)


def test_one_namespace_cannot_use_up_the_orders_of_the_cluster():
    ledger = Ledger()
    for number in range(MAX_NAMESPACE_ORDERS):
        ledger.begin(str(number), "busy", "", 0)
    assert ledger.delay("new", "busy", "", 1, renewal=False).until == 3 * HOUR
    assert not ledger.delay("new", "quiet", "", 1, renewal=False)


@pytest.mark.parametrize(
    ("email", "directory", "message"),
    [("", CA, "require --acme-email"), ("admin", CA, "not one e-mail"), ("a@b.test", "http://ca.test", "https://")],
)
def test_wrong_flags_are_refused(email, directory, message):
    with pytest.raises(ValueError, match=message):
        from_flags(email, directory, None)


def test_the_library_is_not_loaded_before_an_order():
    script = (
        "import sys, steersman_control.ingress.controller; assert not {'acme', 'josepy', 'requests'} & set(sys.modules)"
    )
    subprocess.run([sys.executable, "-c", script], check=True)
