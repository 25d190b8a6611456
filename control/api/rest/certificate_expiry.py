"""The metric of client certificate expiry, with the same name as in the Kubernetes API server:

    apiserver_client_certificate_expiration_seconds    requests by the remaining lifetime of their certificate

A request costs one count in a dictionary; certificates are parsed when somebody scrapes.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from cryptography import x509
from prometheus_client import CollectorRegistry
from prometheus_client.core import HistogramMetricFamily, Metric

from steersman._shared.histogram import cumulative
from steersman.clock import Clock

HOUR_S, DAY_S = 3600.0, 86400.0
_HOURS, _DAYS = (0, 0.5, 1, 2, 6, 12), (1, 2, 4, 7, 30, 90, 180, 360)
BUCKETS: Final = (*(hours * HOUR_S for hours in _HOURS), *(days * DAY_S for days in _DAYS))


class CertificateExpiry:
    """The histogram of one member."""

    def __init__(self, registry: CollectorRegistry, clock: Clock) -> None:
        self._clock = clock
        self._shown: dict[bytes, int] = {}  # certificate (DER) -> requests since the last scrape
        self._counts = [0.0] * (len(BUCKETS) + 1)
        self._seconds = 0.0
        registry.register(self)

    def shown(self, certificate: bytes | None, times: int = 1) -> None:
        """Count a request's verified certificate, if any. A count of -1 takes that back for a request that will be
        handled again.
        """
        if certificate is not None:
            self._shown[certificate] = self._shown.get(certificate, 0) + times

    def collect(self) -> Iterable[Metric]:
        """For prometheus-client; from any thread."""
        shown, self._shown = self._shown, {}
        now = self._clock.now()
        for certificate, requests in list(shown.items()):
            left = (x509.load_der_x509_certificate(certificate).not_valid_after_utc - now).total_seconds()
            self._counts[bisect_left(BUCKETS, left)] += requests
            self._seconds += left * requests
        name = "apiserver_client_certificate_expiration_seconds"
        words = "Remaining lifetime of the client certificates used in requests"
        yield HistogramMetricFamily(name, words, buckets=cumulative(BUCKETS, self._counts), sum_value=self._seconds)
