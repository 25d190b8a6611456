"""The variable `authorizer`: expressions ask who may do what (k8s.io/apiserver/pkg/cel/library/authz.go).

    authorizer.group('apps').resource('deployments').namespace('a').check('create').allowed()
    authorizer.path('/healthz').check('get').reason()
    authorizer.serviceAccount('a', 'default').requestResource.check('get')…

Each step makes a new value; only `check` asks. The code that runs the expression supplies the authorizer.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from control.cel.library import FUNCTIONS, Overload
from control.cel.types import BOOL, STRING, Type


@dataclass(frozen=True, slots=True)
class ResourceAttributes:
    """What is asked: the field names are those of authorization.k8s.io's ResourceAttributes; with `path`, a
    non-resource request.

    `account`: the service account to check, as (namespace, name); None: the request's caller.
    """

    account: tuple[str, str] | None = None
    path: str = ""
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""


# The check and a verb: None when it is allowed, else why not.
Authorize = Callable[[ResourceAttributes, str], str | None]


@dataclass(frozen=True, slots=True)
class AccessCheck:
    """An access check that is being built."""

    ask: Authorize
    check: ResourceAttributes
    CEL = "object"


@dataclass(frozen=True, slots=True)
class Decision:
    """What `check` returns."""

    refusal: str | None
    CEL = "object"


class Authorizer:
    """The variable's value.

    Args:
        ask: the function that decides.
        request: the check of the resource that is written, which `requestResource` stands for.
    """

    CEL = "object"

    def __init__(self, ask: Authorize, request: ResourceAttributes) -> None:
        self.ask = ask
        self.request = request

    def __getitem__(self, field: str) -> AccessCheck:
        """The only field there is."""
        assert field == "requestResource"
        return AccessCheck(self.ask, self.request)


_RESOURCE: Final = Type("object", name="kubernetes.authorization.ResourceCheck")
_GROUP: Final = Type("object", name="kubernetes.authorization.GroupCheck")
_PATH: Final = Type("object", name="kubernetes.authorization.PathCheck")
_DECISION: Final = Type("object", name="kubernetes.authorization.Decision")
TYPE: Final = Type("object", name="kubernetes.authorization.Authorizer", fields={"requestResource": _RESOURCE})


def _method(name: str, params: tuple[Type, ...], result: Type, function: Callable[..., Any]) -> None:
    FUNCTIONS.setdefault(name, []).append(Overload(params, result, function, method=True))


def _with(field: str) -> Callable[[AccessCheck, str], AccessCheck]:
    def run(check: AccessCheck, value: str) -> AccessCheck:
        changes: Mapping[str, Any] = {field: value}
        return replace(check, check=replace(check.check, **changes))

    return run


def _as_account(authorizer: Authorizer, namespace: str, name: str) -> Authorizer:
    return Authorizer(authorizer.ask, replace(authorizer.request, account=(namespace, name)))


def _begin(field: str) -> Callable[[Authorizer, str], AccessCheck]:
    def run(authorizer: Authorizer, value: str) -> AccessCheck:
        start: Mapping[str, Any] = {field: value}
        return AccessCheck(authorizer.ask, ResourceAttributes(account=authorizer.request.account, **start))

    return run


def _checked(check: AccessCheck, verb: str) -> Decision:
    return Decision(check.ask(check.check, verb))


_method("path", (TYPE, STRING), _PATH, _begin("path"))
_method("group", (TYPE, STRING), _GROUP, _begin("group"))
_method("serviceAccount", (TYPE, STRING, STRING), TYPE, _as_account)
_method("resource", (_GROUP, STRING), _RESOURCE, _with("resource"))
for _name in ("subresource", "namespace", "name"):
    _method(_name, (_RESOURCE, STRING), _RESOURCE, _with(_name))
for _kind in (_PATH, _RESOURCE):
    _method("check", (_kind, STRING), _DECISION, _checked)
_method("allowed", (_DECISION,), BOOL, lambda decision: decision.refusal is None)
_method("reason", (_DECISION,), STRING, lambda decision: decision.refusal or "")
_method("errored", (_DECISION,), BOOL, lambda _: False)  # this authorizer never fails
_method("error", (_DECISION,), STRING, lambda _: "")
