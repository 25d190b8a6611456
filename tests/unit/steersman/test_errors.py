import pickle

import grpc
from google.rpc import status_pb2

from steersman import errors
from steersman.errors import ApiError, Cause


class FailedCall(grpc.RpcError):
    def __init__(self, code: grpc.StatusCode, details: str, trailers: tuple[tuple[str, bytes], ...] = ()) -> None:
        self._code, self._details, self._trailers = code, details, trailers

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._details

    def trailing_metadata(self) -> tuple[tuple[str, bytes], ...]:
        return self._trailers


def test_an_error_survives_the_wire_whole() -> None:
    sent = errors.invalid("Pod", "web", [Cause("FieldValueRequired", "Required value", "spec.containers")])
    call = FailedCall(sent.grpc_code, "", ((errors.DETAILS_KEY, sent.trailer()),))
    received = ApiError.from_rpc(call)
    assert received.to_document() == sent.to_document()
    assert received.message == 'Pod "web" is invalid: spec.containers: Required value'


def test_the_trailer_is_googles_status() -> None:
    error = errors.not_found("pods", "wéb")
    expected = status_pb2.Status(code=grpc.StatusCode.NOT_FOUND.value[0], message=error.message)
    expected.details.add().Pack(error.to_proto())

    assert error.trailer() == expected.SerializeToString()


def test_details_of_another_type_are_ignored() -> None:
    for value in (b"", b"\xff"):
        status = status_pb2.Status()
        status.details.add(type_url="type.googleapis.com/proxy.Detail", value=value)
        call = FailedCall(
            grpc.StatusCode.UNAVAILABLE, "no upstream", ((errors.DETAILS_KEY, status.SerializeToString()),)
        )

        assert ApiError.from_rpc(call).message == "no upstream"


def test_a_call_that_never_arrived_is_unavailable_and_may_be_retried() -> None:
    error = ApiError.from_rpc(FailedCall(grpc.StatusCode.UNAVAILABLE, "failed to connect"))
    assert (error.reason, error.code, error.retry_after) == ("ServiceUnavailable", 503, 1)


def test_a_call_that_a_stopping_member_dropped_is_unavailable() -> None:
    assert ApiError.from_rpc(FailedCall(grpc.StatusCode.CANCELLED, "CANCELLED")).reason == "ServiceUnavailable"


def test_messages_are_worded_as_kubernetes_words_them() -> None:
    assert str(errors.not_found("deployments", "web", group="apps")) == 'deployments.apps "web" not found'
    assert str(errors.already_exists("pods", "a")) == 'pods "a" already exists'
    two = errors.invalid("Service", "s", [Cause("FieldValueInvalid", "x", "a"), Cause("FieldValueInvalid", "y", "b")])
    assert str(two) == 'Service "s" is invalid: [a: x, b: y]'


def test_an_error_survives_the_way_from_another_process() -> None:
    error = ApiError("Conflict", "look again", kind="pods", name="web", retry_after=2)
    arrived = pickle.loads(pickle.dumps(error))
    assert (type(arrived), str(arrived), arrived.to_document()) == (ApiError, "look again", error.to_document())
