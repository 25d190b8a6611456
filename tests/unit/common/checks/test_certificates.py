import datetime as dt

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from steersman._validity import Validity, validity_of, validity_of_pem
from steersman.clock import ManualClock
from steersman_common.checks.certificates import Certificate, judge
from steersman_control.ca.certificates import CertificateAuthority

NOW = dt.datetime(2026, 6, 1, tzinfo=dt.UTC)
DAY = dt.timedelta(days=1)


@pytest.mark.parametrize("year", [1995, 2026, 2045, 2060])  # from 2050 on, dates have another encoding
def test_dates_are_read_as_cryptography_reads_them(year):
    authority, _ = CertificateAuthority.create(ManualClock(NOW.replace(year=year)))
    expected = x509.load_pem_x509_certificate(authority.certificate_pem)
    text = f"a comment\r\n{authority.certificate_pem.decode()}"
    assert validity_of_pem(text) == (expected.not_valid_before_utc, expected.not_valid_after_utc)
    der = expected.public_bytes(Encoding.DER)
    for length in range(len(der)):
        with pytest.raises(ValueError, match="corrupt"):
            validity_of(der[:length])


@pytest.mark.parametrize(
    ("begins", "ends", "status", "fix"),
    [(-1, 30, "ok", ""), (-1, 29, "warning", "renew"), (-9, -1, "error", "renew"), (1, 99, "error", "set the clock")],
)
def test_expiry(begins, ends, status, fix):
    (finding,) = judge([Certificate("it", Validity(NOW + begins * DAY, NOW + ends * DAY), "renew")], NOW)
    assert finding.status == status
    assert finding.fix.startswith(fix)
