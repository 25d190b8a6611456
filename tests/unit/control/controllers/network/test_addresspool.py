from __future__ import annotations

import ipaddress

import pytest

from steersman_control.controllers.network.addresspool import parse_pool


def test_a_pool_is_what_its_ranges_hold_in_their_order() -> None:
    pool = parse_pool("192.0.2.9-192.0.2.10, 198.51.100.4/31,203.0.113.7")
    assert list(pool) == ["192.0.2.9", "192.0.2.10", "198.51.100.4", "198.51.100.5", "203.0.113.7"]
    assert "198.51.100.5" in pool
    assert "198.51.100.6" not in pool
    assert "balancer.example" not in pool
    assert pool.overlaps(ipaddress.IPv4Network("203.0.113.0/24"))
    assert not pool.overlaps(ipaddress.IPv4Network("10.244.0.0/16"))


def test_no_ranges_are_no_pool() -> None:
    assert not parse_pool(" ")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("192.0.2.9-192.0.2.1", "ends before it begins"),
        ("192.0.2.0/24,192.0.2.7", "192.0.2.7 overlaps another range"),
        ("::1", "not a range of global or unique local IPv6 addresses"),
        ("10.0.0.0/8", "more than 65536 addresses"),
        ("192.0.2.7/24", "has host bits set"),
    ],
)
def test_a_slip_is_named(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_pool(text)


@pytest.mark.parametrize("spelling", ["::192.0.2.1", "::c000:201", "::ffff:192.0.2.1", "fd00::1%x", "192.0.2.01"])
def test_another_spelling_of_an_address_is_not_in_the_pool(spelling: str) -> None:
    pool = parse_pool("192.0.2.1,fd00::1")
    assert "192.0.2.1" in pool
    assert "fd00::1" in pool
    assert spelling not in pool
