"""Explains the failure of a call that was answered with plain HTTP, which a member never does.

Kubernetes answers an administrator with 404, other users with 403, and unknown credentials with 401. A proxy in front of
Steersman can send the same statuses, and gRPC passes on neither the headers nor the body. So the message names both.
Statuses such as 503 remain an outage, which is retried.
"""

from __future__ import annotations

import re
from typing import Final

from steersman._causes import NOT_GRPC
from steersman.errors import ApiError, Cause

# gRPC reports these responses only in its message. On a stream, it loses the status if the body arrives at the same time.
_REFUSAL: Final = re.compile(r"Received http2 header with status: (40[134])\b")
_NO_TRAILERS: Final = "Stream removed (Data frame with END_STREAM flag received)"


def explained(problem: ApiError, address: str) -> ApiError:
    """Return the error with a message that names its cause. The reason stays, so that a refused token is still renewed."""
    if refusal := _REFUSAL.match(problem.message):
        response = f"HTTP {refusal[1]}"
    elif problem.message.startswith(_NO_TRAILERS):
        response = "plain HTTP"
    else:
        return problem
    message = (
        f"the server at {address} is not Steersman, or a proxy answered in its place: the response was {response} instead "
        "of gRPC. `steer` and the SDK do not work with Kubernetes: select a Steersman cluster, or use kubectl. A proxy in "
        "front of Steersman must pass TLS through"
    )
    return ApiError(problem.reason, message, causes=[Cause(NOT_GRPC, problem.message)])
