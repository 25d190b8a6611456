"""Constrained impersonation: acting as another identity, but only for some requests.

The caller needs two permissions. `impersonate:MODE` names the identities, and `impersonate-on:MODE:VERB` names the
requests. The request is then authorized for the other identity as usual. The mode is `user-info`, `serviceaccount`,
`arbitrary-node`, or `associated-node` for the node on which the calling service account's pod runs.

Source: KEP-5284, and endpoints/filters/impersonation/mode.go in k8s.io/apiserver.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.api.authorization import Access, Authorizer
from steersman_control.api.authorization.authorizer import is_superuser
from steersman_control.ca.identity import ACCOUNT_PREFIX, Caller
from steersman_control.registry import formats

GROUP: Final = "authentication.k8s.io"
NODE_NAME: Final = "authentication.kubernetes.io/node-name"  # key in the `extra` of a pod's token


class Mode(NamedTuple):
    """One way to be allowed an identity: the mode's name, and the permissions on the identity's parts."""

    name: str
    parts: list[Access]


def allows(authorizer: Authorizer, caller: Caller, modes: Iterable[Mode], request: Access) -> bool:
    """Whether the caller has all permissions of one of the modes, also for this request."""
    for mode in modes:
        needed = [part._replace(verb=f"impersonate:{mode.name}", group=GROUP) for part in mode.parts]
        needed.append(request._replace(verb=f"impersonate-on:{mode.name}:{request.verb}"))
        if all(authorizer.refusal(caller, access) is None for access in needed):
            return True
    return False


def modes_for(caller: Caller, other: Caller, parts: list[Access]) -> Iterator[Mode]:
    """Yield the modes that can allow an identity. `parts` are the permissions that plain impersonation needs for it."""
    has_only_a_name = len(parts) == 1
    if other.user.startswith(NODE_USER_PREFIX):
        node = other.user.removeprefix(NODE_USER_PREFIX)
        if has_only_a_name and not formats.dns_subdomain(node):
            if caller.extra.get(NODE_NAME) == (node,) and caller.user.startswith(ACCOUNT_PREFIX):
                yield Mode("associated-node", [Access("", resource="nodes", name="*")])
            yield Mode("arbitrary-node", [Access("", resource="nodes", name=node)])
    elif parts[0].resource == "serviceaccounts":
        if has_only_a_name:
            yield Mode("serviceaccount", parts)
    elif not is_superuser(other) and all(map(_is_valid, parts)):
        yield Mode("user-info", parts)


def _is_valid(part: Access) -> bool:
    """Whether a part has a value and, if it is an extra attribute, a key with a domain."""
    if part.resource != "userextras":
        return bool(part.name)
    domain, _, path = part.subresource.partition("/")
    return bool(part.name and path) and not formats.dns_subdomain(domain)
