"""The access that an authorizer decides about, and the message of a refusal.

The caller has already been authenticated (`control.api.authentication`); an `Authorizer` returns None (allowed) or the
reason for refusing. The words of a refusal are Kubernetes', because programs and people look for them.
"""

from __future__ import annotations

from typing import NamedTuple, Protocol

from control.api.audit import trail
from control.identity import Caller
from steersman.errors import ApiError, forbidden


class Access(NamedTuple):
    """What is asked: a verb on a resource (with `subresource`) of a group, in a namespace ("" the whole cluster),
    perhaps of one name; or, with `path`, a verb on a path that is not a resource.

    A tuple and not a dataclass: it is made and hashed for every request, in a third of the time.
    """

    verb: str  # "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection", …; of a path: the HTTP method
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
    """Decides without side effects and without waiting; called for every request."""

    def refusal(self, caller: Caller, access: Access) -> str | None:
        """None, or a clause to add to the refusal ("" for none)."""
        ...


def require(authorizer: Authorizer, caller: Caller, access: Access) -> None:
    """Authorize an access. Raises ApiError Forbidden in Kubernetes' words when the caller may not."""
    why = authorizer.refusal(caller, access)
    if why is not None:
        trail.annotate(trail.DECISION, "forbid")
        trail.annotate(trail.REASON, why)
        raise denied(caller, access, why)


def denied(caller: Caller, access: Access, why: str = "") -> ApiError:
    """The refusal."""
    refusal_text = f'User "{caller.user}" {access}'
    message = f"{refusal_text}: {why}" if why else refusal_text
    if access.path:
        return ApiError("Forbidden", f"forbidden: {message}")
    return forbidden(access.resource, access.name, message, group=access.group)
