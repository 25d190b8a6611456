"""The access that an authorizer decides about, and the message of a refusal.

The caller has already been authenticated (`steersman_control.api.authentication`); an `Authorizer` returns None (allowed) or the
reason for refusing. Refusals use Kubernetes' wording, because programs and people search for it.
"""

from __future__ import annotations

from typing import NamedTuple, Protocol

from steersman.errors import ApiError, forbidden
from steersman_control.api.audit import trail
from steersman_control.ca.identity import Caller


class Access(NamedTuple):
    """A verb on a resource or, if `path` is set, on a non-resource URL. An empty namespace means the whole cluster.

    An Access is created and hashed for every request, and a tuple does that in a third of a dataclass's time.
    """

    verb: str  # "get", "list", "watch", "create" and so on; for a non-resource URL, the HTTP method
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    path: str = ""
    fields: tuple[tuple[str, str], ...] = ()  # the equality requirements of a list's or watch's field selector

    @property
    def combined(self) -> str:
        """The resource as rules name it: "pods", "pods/log"."""
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource

    def __str__(self) -> str:
        if self.path:
            return f'cannot {self.verb} path "{self.path}"'
        scope = f'in the namespace "{self.namespace}"' if self.namespace else "at the cluster scope"
        return f'cannot {self.verb} resource "{self.combined}" in API group "{self.group}" {scope}'


class Authorizer(Protocol):
    """Authorizes every request. It must not block or have side effects."""

    def refusal(self, caller: Caller, access: Access) -> str | None:
        """Return None to allow the access, or else the reason for refusing, which may be empty."""
        ...


def require(authorizer: Authorizer, caller: Caller, access: Access) -> None:
    """Raise ApiError Forbidden, with Kubernetes' message, unless the caller is allowed the access."""
    reason = authorizer.refusal(caller, access)
    if reason is not None:
        trail.annotate(trail.DECISION, "forbid")
        trail.annotate(trail.REASON, reason)
        raise denied(caller, access, reason)


def denied(caller: Caller, access: Access, reason: str = "") -> ApiError:
    """Build the Forbidden error for a refused access."""
    refusal_text = f'User "{caller.user}" {access}'
    message = f"{refusal_text}: {reason}" if reason else refusal_text
    if access.path:
        return ApiError("Forbidden", f"forbidden: {message}")
    return forbidden(access.resource, access.name, message, group=access.group)
