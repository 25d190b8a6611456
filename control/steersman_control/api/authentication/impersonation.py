"""Impersonation: acting as another user through the `Impersonate-…` headers, or gRPC metadata with the same names.

    caller = impersonated(authorizer, caller, request.headers.items())

The caller needs the verb `impersonate` on each part of the other identity: the user, the groups, the UID and every
extra value. A service account is authorized as the resource `serviceaccounts`, so that a Role can allow only the
accounts of its namespace. `constrained.py` has the verbs that allow only some requests.

The new caller counts as authenticated, unless it is `system:anonymous`. It inherits no permissions or attributes from
the original caller.
Source: Kubernetes' "User impersonation" and endpoints/filters/impersonation.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import unquote

import msgspec

from steersman.errors import bad_request
from steersman_common.text.names import dns_subdomain
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.api.authentication import constrained
from steersman_control.api.authorization import Access, Authorizer, require
from steersman_control.ca.identity import (
    ACCOUNT_PREFIX,
    ACCOUNTS,
    ANONYMOUS,
    AUTHENTICATED,
    NODES,
    UNAUTHENTICATED,
    Caller,
)
from steersman_control.registry.formats import dns_label

PREFIX: Final = "impersonate-"
USER, GROUP, UID, EXTRA = f"{PREFIX}user", f"{PREFIX}group", f"{PREFIX}uid", f"{PREFIX}extra-"
AUTHENTICATION_GROUP: Final = "authentication.k8s.io"


@dataclass(slots=True)
class Impersonation:
    """The identity that a caller asks to act as."""

    user: str = ""
    groups: list[str] = field(default_factory=list)
    uid: str = ""
    extra: dict[str, list[str]] = field(default_factory=dict)


def parse_headers(headers: Iterable[tuple[str, str]]) -> Impersonation | None:
    """Parse the impersonation headers. Return None if there are none. Raises ApiError if they are invalid."""
    impersonation, requested = Impersonation(), False
    for header, value in headers:
        name = header.lower()
        if not name.startswith(PREFIX):
            continue
        if name == USER:
            impersonation.user, requested = value, True
        elif name == GROUP:
            impersonation.groups.append(value)
            requested = True
        elif name == UID:
            impersonation.uid, requested = value, True
        elif name.startswith(EXTRA):
            impersonation.extra.setdefault(unquote(name.removeprefix(EXTRA)), []).append(value)
            requested = True
    if not requested:
        return None
    if not impersonation.user:
        raise bad_request("requested impersonation of groups, a uid or extra attributes without impersonating a user")
    return impersonation


def is_requested(names: Iterable[str]) -> bool:
    """Check cheaply whether these header names may request impersonation, before `impersonated` parses them."""
    return PREFIX in " ".join(names).lower()


def required_access(impersonation: Impersonation) -> list[Access]:
    """Return the permissions that the caller needs for an impersonation."""
    namespace, account = service_account(impersonation.user)
    needed = (
        [Access("impersonate", "", "serviceaccounts", namespace, account)]
        if account
        else [Access("impersonate", "", "users", "", impersonation.user)]
    )
    needed += [Access("impersonate", "", "groups", "", group) for group in impersonation.groups]
    if impersonation.uid:
        needed.append(Access("impersonate", AUTHENTICATION_GROUP, "uids", "", impersonation.uid))
    for name, values in impersonation.extra.items():
        needed += [Access("impersonate", AUTHENTICATION_GROUP, "userextras", "", value, name) for value in values]
    return needed


def impersonated(
    authorizer: Authorizer, caller: Caller, headers: Iterable[tuple[str, str]], request: Access | None = None
) -> Caller:
    """Return the impersonated caller, or the original caller if the headers request no impersonation.

    `request` is what the caller wants to do. Without it, only the verb `impersonate` counts.

    Raises:
        ApiError: 403, some part of the other identity is not allowed; 400, the headers are invalid.
    """
    impersonation = parse_headers(headers)
    if impersonation is None:
        return caller
    other, parts = to_caller(impersonation), required_access(impersonation)
    is_unconstrained = all(authorizer.refusal(caller, part) is None for part in parts)
    if is_unconstrained:
        return msgspec.structs.replace(other, behind=caller)
    if request is None or not constrained.allows(
        authorizer, caller, constrained.modes_for(caller, other, parts), request
    ):
        for part in parts:
            require(authorizer, caller, part)
    if other.user.startswith(NODE_USER_PREFIX):
        other = msgspec.structs.replace(other, groups=other.groups | {NODES})
    return msgspec.structs.replace(other, behind=caller)


def to_caller(impersonation: Impersonation) -> Caller:
    """Build the impersonated caller, with its implied groups."""
    groups = set(impersonation.groups)
    namespace, account = service_account(impersonation.user)
    if account and not groups:
        groups = {ACCOUNTS, f"{ACCOUNTS}:{namespace}"}
    if impersonation.user == ANONYMOUS:
        groups.add(UNAUTHENTICATED)
    elif UNAUTHENTICATED not in groups:
        groups.add(AUTHENTICATED)
    extra: Mapping[str, tuple[str, ...]] = {name: tuple(values) for name, values in impersonation.extra.items()}
    return Caller(impersonation.user, frozenset(groups), uid=impersonation.uid, extra=extra)


def service_account(user: str) -> tuple[str, str]:
    """Return the namespace and name in a service account's user name, or empty strings for any other user."""
    if not user.startswith(ACCOUNT_PREFIX):
        return "", ""
    namespace, _, name = user.removeprefix(ACCOUNT_PREFIX).partition(":")
    return ("", "") if dns_label(namespace) or dns_subdomain(name) else (namespace, name)
