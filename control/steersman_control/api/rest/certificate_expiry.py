"""The metric of client certificate expiry, with the same name as in the Kubernetes API server:

    apiserver_client_certificate_expiration_seconds    requests by the remaining lifetime of their certificate

Short-lived certificates are left out, because they would always look about to expire. Nodes, scheduled backups and
temporary users have them.

A request only increments a counter for its certificate. Certificates are parsed during a scrape, or when more than
`MAX_UNPARSED` are waiting.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from cryptography import x509
from prometheus_client import CollectorRegistry
from prometheus_client.core import HistogramMetricFamily, Metric

from steersman.clock import Clock
from steersman_common.process.histogram import cumulative
from steersman_control.ca.certificates import DAY, NODE_LIFE

HOUR_S, DAY_S = 3600.0, 86400.0
_HOURS, _DAYS = (0, 0.5, 1, 2, 6, 12), (1, 2, 4, 7, 30, 90, 180, 360)
BUCKETS: Final = (*(hours * HOUR_S for hours in _HOURS), *(days * DAY_S for days in _DAYS))
SHORT_LIFE: Final = NODE_LIFE + DAY  # with a margin, because certificates are backdated
MAX_UNPARSED: Final = 1_000  # parsing this many certificates takes a few milliseconds


class CertificateExpiry:
    """The histogram of one member."""

    def __init__(self, registry: CollectorRegistry, clock: Clock) -> None:
        self._clock = clock
        self._requests: dict[bytes, int] = {}  # certificate (DER) -> requests since the last scrape
        self._counts = [0.0] * (len(BUCKETS) + 1)
        self._seconds = 0.0
        registry.register(self)

    def observe(self, certificate: bytes | None) -> None:
        """Count a request's verified certificate, if any."""
        if certificate is not None:
            self._requests[certificate] = self._requests.get(certificate, 0) + 1
            if len(self._requests) > MAX_UNPARSED:
                self._update_histogram()

    def _update_histogram(self) -> None:
        new_requests, self._requests = self._requests, {}
        now = self._clock.now()
        for encoded, requests in list(new_requests.items()):
            certificate = x509.load_der_x509_certificate(encoded)
            if certificate.not_valid_after_utc - certificate.not_valid_before_utc < SHORT_LIFE:
                continue
            remaining_s = (certificate.not_valid_after_utc - now).total_seconds()
            self._counts[bisect_left(BUCKETS, remaining_s)] += requests
            self._seconds += remaining_s * requests

    def collect(self) -> Iterable[Metric]:
        """Yield the histogram. prometheus-client may call this from any thread."""
        self._update_histogram()
        name = "apiserver_client_certificate_expiration_seconds"
        description = "Remaining lifetime of the client certificates used in requests, except short-lived ones"
        yield HistogramMetricFamily(
            name, description, buckets=cumulative(BUCKETS, self._counts), sum_value=self._seconds
        )
