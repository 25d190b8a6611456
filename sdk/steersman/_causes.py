"""The reasons of the causes that Steersman adds to errors, so that programs need not parse their messages."""

from typing import Final

from steersman.errors import ApiError, Cause

COMMAND_NOT_STARTED: Final = "CommandNotStarted"
CREDENTIAL_REVOKED: Final = "CredentialRevoked"
NODE_SIMULATED: Final = "NodeSimulated"  # a test cluster cannot serve this stream
NOT_GRPC: Final = "NotGrpc"  # the response was plain HTTP, so it did not come from a member


def has_cause(error: ApiError, reason: str) -> bool:
    return any(cause.reason == reason for cause in error.causes)


def command_not_started(runtime_message: str) -> ApiError:
    cause = Cause(COMMAND_NOT_STARTED, runtime_message)
    return ApiError("InternalError", f"error executing command in container: {runtime_message}", causes=[cause])
