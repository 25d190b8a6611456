"""What the router finds for a request: its handler, and what the chain of guards must know about it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import msgspec
from aiohttp import web

from steersman.errors import ApiError
from steersman_control.api.authorization import Access
from steersman_control.api.requestinfo import RequestInfo
from steersman_control.api.rest.metrics import Series
from steersman_control.api.rest.responses import Response

Answer = web.StreamResponse | Response


class Route(msgspec.Struct, frozen=True):
    """The route of one request.

    Attributes:
        handler: answers the request. Only the chain calls it.
        info: the resource, or None for a non-resource path.
        series: the metric labels.
        access: the permission that the chain checks, or None if the handler decides.
        takes_seat: false for streams, which Kubernetes does not limit either.
    """

    handler: Callable[[], Awaitable[Answer]]
    verb: str
    info: RequestInfo | None
    series: Series
    access: Access | None
    takes_seat: bool = True


class NotAllowedError(ApiError):
    """405, with the allowed methods."""

    def __init__(self, allowed: list[str]) -> None:
        super().__init__("MethodNotAllowed", "the server does not allow this method on the requested resource")
        self.allowed = allowed


def generic_verb(method: str, info: RequestInfo | None, *, watch: bool) -> str:
    """Return the verb of a request whose kind is not known here."""
    if info is None:
        return method.lower()
    has_name = bool(info.name)
    match method:
        case "GET" | "HEAD":
            return "watch" if info.watch or (watch and not has_name) else "get" if has_name else "list"
        case "POST":
            return "create"
        case "PUT":
            return "update"
        case "DELETE":
            return "delete" if has_name else "deletecollection"
    return method.lower()
