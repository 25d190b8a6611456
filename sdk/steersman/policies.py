"""Decorators for Python policies: admission rules, controllers and scheduling rules, installed with `steer policy
apply`.

    from steersman.policies import controller, mutate, node_filter, node_score, validate

    @validate("pods")
    def has_limits(pod, request):
        for container in pod["spec"]["containers"]:
            if "memory" not in container.get("resources", {}).get("limits", {}):
                return f"container {container['name']} needs a limit of memory"

    @mutate("deployments.apps")
    def team(deployment, request):
        deployment["metadata"].setdefault("labels", {})["team"] = request.namespace

    @controller("namespaces")
    def a_quota_each(namespace):
        yield {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"}, "spec": {"hard": {"pods": "20"}}}

    @node_filter
    def keep_gpus(pod, node):
        if "gpu" in node["metadata"]["labels"] and not wants_gpu(pod):
            return "node(s) are kept for pods with GPUs"

    @node_score
    def newest(pod, node):
        return 100 if node["metadata"]["labels"].get("generation") == "3" else 0

Objects are plain dictionaries, and each function gets its own copy. A function may be called repeatedly, so it should
depend only on its arguments. Only Python's standard library is available. Test policy files with `steersman.testing`.

A policy runs in a sandbox. It cannot read other files than Python's modules, write files, open sockets, start threads
or processes, or send signals. These operations raise `PermissionError`. It can see a file's existence, size and owner.

The control hosts need seccomp and the library `libseccomp2`. Without them, new policies are refused, and existing ones
fail. Without Landlock, which Linux has since 5.13, a policy can use only the modules that its `import` statements name.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final, TypeVar

from steersman.document import Document

F = TypeVar("F", bound=Callable[..., Any])
WRITES: Final = ("CREATE", "UPDATE")


@dataclass(frozen=True)
class Request:
    """The details of the write that a policy function is called for.

    Attributes:
        operation: CREATE, UPDATE or DELETE.
        old: the object as it is stored; None when it is created.
    """

    operation: str = "CREATE"
    user: str = ""
    groups: Sequence[str] = ()
    namespace: str = ""
    old: Document | None = None
    dry_run: bool = False


@dataclass(frozen=True)
class Function:
    """A registered policy function. `role` is the decorator's name, and `resources` are names such as
    "deployments.apps".
    """

    name: str
    role: str
    resources: Sequence[str] = ()
    operations: Sequence[str] = ()

    def described(self) -> Document:
        """The function's entry in a PythonPolicy's spec."""
        return {
            name: list(value) if isinstance(value, tuple) else value for name, value in asdict(self).items() if value
        }


FUNCTIONS: dict[str, tuple[Function, Callable[..., Any]]] = {}  # the functions of the policy file that is being loaded


def _add(role: str, function: F, resources: Sequence[str] = (), operations: Sequence[str] = ()) -> F:
    name = function.__name__
    if name in FUNCTIONS:
        raise ValueError(f"two policy functions are named {name}: rename one of them")
    FUNCTIONS[name] = Function(name, role, tuple(resources), tuple(operations)), function
    return function


def _admission(role: str, resources: Sequence[Any], operations: Sequence[str]) -> Callable[[F], F]:
    if resources and callable(resources[0]):  # the decorator lacks its arguments, which `steer policy apply` refuses
        _add(role, resources[0])
    return lambda function: _add(role, function, resources, operations)


def validate(*resources: str, operations: Sequence[str] = WRITES) -> Callable[[F], F]:
    """Register a validating function. It returns a message to reject the write, or None to allow it.

    If it raises an exception, the write is rejected.
    """
    return _admission("validate", resources, operations)


def mutate(*resources: str, operations: Sequence[str] = WRITES) -> Callable[[F], F]:
    """Register a mutating function. It changes the object in place, or returns a replacement."""
    return _admission("mutate", resources, operations)


def controller(resource: str) -> Callable[[F], F]:
    """Register a function that returns the objects that should exist for each object of a resource.

    They are recreated when they are missing, and deleted together with that object.
    """
    return lambda function: _add("controller", function, (resource,))


def node_filter(function: F) -> F:
    """Register a scheduling filter. It returns a reason to keep the pod off the node, or None."""
    return _add("node_filter", function)


def node_score(function: F) -> F:
    """Register a scheduling score. It rates a node for a pod, from 0 to 100."""
    return _add("node_score", function)
