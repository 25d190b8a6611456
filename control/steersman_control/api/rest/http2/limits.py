"""What one HTTP/2 connection may use.

Besides the constants below, these limits apply:

- A request has at most 256 headers, with 64 KiB each and 1 MiB in all after decompression. More get 431. The connection
  is closed above 2 MiB, or if one header exceeds its limit even when compressed.
- At most 1,000 acknowledgements wait for a client that does not read.
- A complete response that is not read is reset after about 3 minutes.
- The connection is closed if the client's host does not respond for about a minute.

When a client certificate expires, its connection accepts no more requests. Open watches continue.
"""

from __future__ import annotations

from typing import Final

MAX_STREAMS: Final = 1000  # open at once; Go's and Java's clients then open another connection
# The memory of all requests whose caller is not authenticated: their headers, bodies and unsent responses.
UNAUTHENTICATED_BYTES: Final = 8 << 20
# The same, once a connection has had an authenticated request. Every stream can then wait with a full window.
WAITING_BYTES: Final = 80 << 20
UNAUTHENTICATED_HANDLERS: Final = 32  # such requests that are handled at once; further requests wait
MAX_UNSENT_FRAMES: Final = 10 * MAX_STREAMS  # acknowledgements, headers and resets for a client that does not read

RESET_BURST: Final = 2 * MAX_STREAMS  # so that a client can cancel all of its requests, twice
RESETS_PER_S: Final = 100
UNAUTHENTICATED_RESET_COST: Final = 10  # until a connection has had an authenticated request


class ResetBudget:
    """A token bucket for the requests that a client cancels before their response, or that are malformed.

    Such requests do not count towards `MAX_STREAMS`, so nothing else limits their rate (CVE-2023-44487).
    """

    def __init__(self, now: float) -> None:
        self._tokens: float = RESET_BURST
        self._updated = now

    def spend(self, now: float, *, authenticated: bool) -> bool:
        """Count one reset. Return whether it was within the budget."""
        self._tokens = min(RESET_BURST, self._tokens + (now - self._updated) * RESETS_PER_S)
        self._updated = now
        self._tokens -= 1 if authenticated else UNAUTHENTICATED_RESET_COST
        return self._tokens >= 0
