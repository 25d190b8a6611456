from __future__ import annotations

import msgspec
import pytest

from steersman.errors import ApiError, unavailable
from steersman_control.api.rest import responses


@pytest.mark.parametrize(
    ("error", "header"),
    [
        (unavailable("the control plane has no leader at the moment"), None),
        (ApiError("TooManyRequests", "the store is overloaded", retry_after=1), "1"),
    ],
    ids=["waited for in vain", "refused at once"],
)
def test_clients_are_sent_round_again_only_when_nobody_has_waited_yet(error: ApiError, header: str | None) -> None:
    answer = responses.of_error(error)
    assert answer.headers.get("Retry-After") == header
    assert msgspec.json.decode(answer.body)["details"]["retryAfterSeconds"] == 1
