"""The `authorizer` variable, which lets an expression check permissions (k8s.io/apiserver/pkg/cel/library/authz.go).

    authorizer.group('apps').resource('deployments').namespace('a').check('create').allowed()
    authorizer.path('/healthz').check('get').reason()
    authorizer.serviceAccount('a', 'default').requestResource.check('get')…

Each method returns a new value, and only `check` calls the authorizer. The code that runs the expression supplies it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from steersman_control.cel.library import FUNCTIONS, Overload
from steersman_control.cel.types import BOOL, STRING, Type
from steersman_control.cel.values import EvaluationError


@dataclass(frozen=True, slots=True)
class ResourceAttributes:
    """The attributes of an access check, named as in authorization.k8s.io. A `path` makes it a non-resource check.

    `account` is the (namespace, name) of the service account to check, or None for the request's user.
    """

    account: tuple[str, str] | None = None
    path: str = ""
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""


# Takes the attributes and a verb. Returns None if access is allowed, or else the reason for denying it.
Authorize = Callable[[ResourceAttributes, str], str | None]


@dataclass(frozen=True, slots=True)
class AccessCheck:
    """An access check that is being built."""

    authorize: Authorize
    check: ResourceAttributes
    CEL = "object"


@dataclass(frozen=True, slots=True)
class Decision:
    """What `check` returns."""

    refusal: str | None
    CEL = "object"


class Authorizer:
    """The run-time value of `authorizer`.

    Args:
        authorize: decides an access check.
        request: the attributes of the request being admitted, available as `requestResource`.
    """

    CEL = "object"

    def __init__(self, authorize: Authorize, request: ResourceAttributes) -> None:
        self.authorize = authorize
        self.request = request

    def __getitem__(self, field: str) -> AccessCheck:
        """Return `requestResource`, the only field."""
        assert field == "requestResource"
        return AccessCheck(self.authorize, self.request)


_RESOURCE: Final = Type("object", name="kubernetes.authorization.ResourceCheck")
_GROUP: Final = Type("object", name="kubernetes.authorization.GroupCheck")
_PATH: Final = Type("object", name="kubernetes.authorization.PathCheck")
_DECISION: Final = Type("object", name="kubernetes.authorization.Decision")
TYPE: Final = Type("object", name="kubernetes.authorization.Authorizer", fields={"requestResource": _RESOURCE})


def _method(name: str, params: tuple[Type, ...], result: Type, function: Callable[..., Any]) -> None:
    FUNCTIONS.setdefault(name, []).append(Overload(params, result, function, method=True))


def _require(field: str, value: str) -> None:
    if field in ("path", "resource") and not value.strip():
        raise EvaluationError(f"{field} must not be empty")


def _setter(field: str) -> Callable[[AccessCheck, str], AccessCheck]:
    def run(check: AccessCheck, value: str) -> AccessCheck:
        _require(field, value)
        changes: Mapping[str, Any] = {field: value}
        return replace(check, check=replace(check.check, **changes))

    return run


def _as_account(authorizer: Authorizer, namespace: str, name: str) -> Authorizer:
    return Authorizer(authorizer.authorize, replace(authorizer.request, account=(namespace, name)))


def _check_starter(field: str) -> Callable[[Authorizer, str], AccessCheck]:
    def run(authorizer: Authorizer, value: str) -> AccessCheck:
        _require(field, value)
        start: Mapping[str, Any] = {field: value}
        return AccessCheck(authorizer.authorize, ResourceAttributes(account=authorizer.request.account, **start))

    return run


def _run_check(check: AccessCheck, verb: str) -> Decision:
    return Decision(check.authorize(check.check, verb))


_method("path", (TYPE, STRING), _PATH, _check_starter("path"))
_method("group", (TYPE, STRING), _GROUP, _check_starter("group"))
_method("serviceAccount", (TYPE, STRING, STRING), TYPE, _as_account)
_method("resource", (_GROUP, STRING), _RESOURCE, _setter("resource"))
for _name in ("subresource", "namespace", "name"):
    _method(_name, (_RESOURCE, STRING), _RESOURCE, _setter(_name))
for _name in ("fieldSelector", "labelSelector"):
    _method(_name, (_RESOURCE, STRING), _RESOURCE, lambda check, _: check)  # RBAC does not look at selectors
for _kind in (_PATH, _RESOURCE):
    _method("check", (_kind, STRING), _DECISION, _run_check)
_method("allowed", (_DECISION,), BOOL, lambda decision: decision.refusal is None)
_method("reason", (_DECISION,), STRING, lambda decision: decision.refusal or "")
_method("errored", (_DECISION,), BOOL, lambda _: False)  # this authorizer never fails
_method("error", (_DECISION,), STRING, lambda _: "")
