"""The size limits of a request, which are the same over REST and gRPC."""

from __future__ import annotations

from typing import Final

from steersman_control.registry.codec import REQUEST_LIMIT

HEADER_BYTES: Final = 64 << 10  # one header, or one entry of gRPC metadata: tokens with many groups fit
ALL_HEADERS_BYTES: Final = (
    1 << 20
)  # as in Kubernetes. A forwarded gRPC call has one entry for each of its user's groups
BODY_BYTES: Final = REQUEST_LIMIT  # one object or patch. REST refuses a larger body before reading it
