"""How registries are asked: what they want, and by which way."""

import pytest

from steersman_common.images.authorization import parse_challenges
from steersman_common.images.proxies import proxy_for
from steersman_common.images.refusals import retry_after


@pytest.mark.parametrize(
    ("header", "found"),
    [
        ('Bearer realm="https://a/t",service="s, t"', [("bearer", {"realm": "https://a/t", "service": "s, t"})]),
        (
            'Bearer realm="https://a/t",service=registry.io',
            [("bearer", {"realm": "https://a/t", "service": "registry.io"})],
        ),
        ('Basic realm="say \\"hi\\""', [("basic", {"realm": 'say "hi"'})]),
        ('Negotiate, Basic realm="r"', [("negotiate", {}), ("basic", {"realm": "r"})]),
        (
            'Bearer realm="x", scope="a", basic realm=y',
            [("bearer", {"realm": "x", "scope": "a"}), ("basic", {"realm": "y"})],
        ),
        ("", []),
    ],
)
def test_challenges_are_read_quoted_or_not(header, found):
    assert parse_challenges([header]) == found


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        ("20", 20),
        ("Mon, 01 Jan 2001 00:01:30 GMT", 90),
        ("Sun, 31 Dec 2000 00:00:00 GMT", 0),
        ("soon", 0),
        ("", 0),
        ("9" * 20, 21600),
    ],
)
def test_retry_after_is_a_number_or_a_date_on_the_servers_clock(header, seconds):
    assert retry_after(header, "Mon, 01 Jan 2001 00:00:00 GMT") == seconds


ENVIRONMENT = {
    "HTTPS_PROXY": "http://proxy:3128",
    "http_proxy": "plain:80",
    "NO_PROXY": "lab.example, .only.below, 10.0.0.0/8,192.0.2.1, other.example:5000",
}


@pytest.mark.parametrize(
    ("url", "proxy"),
    [
        ("https://registry-1.docker.io/v2/", "http://proxy:3128"),
        ("http://plain.example/v2/", "http://plain:80"),
        ("https://lab.example/v2/", None),
        ("https://registry.lab.example/v2/", None),
        ("https://notlab.example/v2/", "http://proxy:3128"),
        ("https://only.below/", "http://proxy:3128"),
        ("https://x.only.below/", None),
        ("https://10.1.2.3:5000/", None),
        ("https://192.0.2.1/", None),
        ("https://192.0.2.2/", "http://proxy:3128"),
        ("https://other.example:5000/", None),
        ("https://other.example/", "http://proxy:3128"),
        ("http://127.0.0.1:5000/", None),
        ("http://localhost/", None),
    ],
)
def test_proxies_are_those_of_the_environment(url, proxy):
    assert proxy_for(url, ENVIRONMENT) == proxy
    assert proxy_for(url, {**ENVIRONMENT, "NO_PROXY": "*"}) is None
    assert proxy_for(url, {}) is None
