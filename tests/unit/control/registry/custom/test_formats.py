"""Which strings match the formats that schemas of custom kinds name."""

from __future__ import annotations

import pytest

from steersman_control.registry.custom.formats import matches_format


@pytest.mark.parametrize(
    ("format_name", "fitting", "others"),
    [
        ("byte", ["QQ==", "Zm9v"], ["", "a", "Zm9v\n"]),
        ("cidr", ["10.0.0.1/8", "fd00::/64", "010.0.0.0/08"], ["10.0.0.0", "10.0.0.0/33", "10.0.0.0/255.0.0.0"]),
        ("date", ["2026-02-28"], ["2026-02-30", "20260228"]),
        ("date-time", ["2026-02-28T01:02:03Z", "2026-02-28t01:02:03.5+01:00"], ["2026-02-28", "2026-02-28T24:00:00Z"]),
        ("duration", ["1h30m", "30d", "2 weeks 1 day", "0"], ["", "1", "soon", "1 fortnight"]),
        ("email", ["a@b.example", "A B <a@b.example>"], ["a", "a b@c"]),
        ("hostname", ["a.example", "web", "my-app.default", "a.b1"], ["", "my-long-app", "a_b.example", "a.example."]),
        ("ipv4", ["10.0.0.1", "010.0.00.100"], ["10.0.0", "::1", "0256.0.0.1"]),
        ("ipv6", ["::1", "::ffff:10.0.0.1"], ["10.0.0.1", "fe80::1%eth0"]),
        ("mac", ["00:00:5e:00:53:01", "00-00-5e-00-53-01", "0000.5e00.5301"], ["00:00:5e:00:53", "00:00-5e:00:53:01"]),
        (
            "uri",
            ["https://a.example:80/b?c", "/a", "mailto:a"],
            ["", "a.example/b", "https://{host}/", "https://a/%zz"],
        ),
        ("uuid4", ["9b2bdc1e-9f0b-4b9e-8d1e-3f0c6a4f6a11"], ["9b2bdc1e-9f0b-1b9e-8d1e-3f0c6a4f6a11"]),
        ("k8s-short-name", ["a-b"], ["a.b", "A"]),
        ("int32", ["anything"], []),
    ],
)
def test_a_text_fits_its_format_or_not(format_name: str, fitting: list[str], others: list[str]) -> None:
    assert [text for text in fitting if not matches_format(format_name, text)] == []
    assert [text for text in others if matches_format(format_name, text)] == []


def test_a_duration_may_have_other_text_around_its_terms() -> None:
    assert matches_format("duration", "PT1H")
