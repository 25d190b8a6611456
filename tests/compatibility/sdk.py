"""The names that the SDK's reference shows, each as it is called.

`steersman.v1` is gRPC's (`protocol`). The generated models follow Kubernetes' stable API versions, and are not recorded.
"""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterator
from importlib import import_module
from typing import Any, NamedTuple

import steersman
from steersman.document import Document
from tests.reference import sdk as reference

REMEDY = "keep its name, and put new parameters and fields after the old ones, with a default"
CLIENT_PARTS = ("steersman._client.", "steersman._blocking")  # recorded where they are inherited or exported
TESTING_PARTS = "steersman._testing."  # likewise, in `steersman.testing`
PROTOCOLS = ("aenter", "aiter", "await", "call", "contains", "enter", "getitem", "iter", "len")


def entries() -> dict[str, Any]:
    found = {f"steersman.{name}": _description(getattr(steersman, name), "steersman") for name in steersman.__all__}
    found["steersman.document.Document"] = _description(Document, "steersman.document")  # an alias of a built-in type
    sections = re.split(r"^## (steersman\S+)$", "\n".join(reference.blocks()), flags=re.MULTILINE)
    for module, text in zip(sections[1::2], sections[2::2], strict=True):
        found[module] = "module"
        found.update(_module(module, _names_in(text)))
    return found


def _names_in(section: str) -> set[str]:
    """Return the names that a module's section of the reference has as a heading or as code."""
    return set(re.findall(r"(?:^### |`)(\w+)(?:`|$)", section, re.MULTILINE))


def _module(public_name: str, documented: set[str]) -> Iterator[tuple[str, str]]:
    module = import_module(public_name)
    for name, value in vars(module).items():
        if name not in documented or not getattr(value, "__module__", "").startswith("steersman"):
            continue
        key = f"{public_name}.{name}"
        is_part = value.__module__.startswith(CLIENT_PARTS)
        if is_part and name not in getattr(module, "__all__", ()):
            continue
        source = value.__module__ if is_part and public_name == "steersman.client" else public_name
        if public_name in ("steersman.controller", "steersman.models"):  # they export the names of private modules
            source = value.__module__
        if value.__module__.startswith(TESTING_PARTS):
            source = value.__module__
        if value.__module__ != source:  # only imported here
            continue
        yield key, _description(value, source)
        if inspect.isclass(value):
            yield from ((f"{key}.{member}", description) for member, description in _members(value))


def _members(owner: type) -> Iterator[tuple[str, str]]:
    """What a class has of its own: not what its base is recorded with, nor the fields that its constructor takes."""
    base, taken = _base(owner), _description(owner, owner.__module__)
    fields = _parameters(taken).defaults if taken.endswith(")") else {}
    for name in dir(owner):
        holder = next((one for one in owner.__mro__ if name in vars(one)), object)
        public = not name.startswith("_") or (name.endswith("__") and name.strip("_") in PROTOCOLS)
        if public and holder.__module__.startswith("steersman") and not (base and issubclass(base, holder)):
            description = _description(inspect.getattr_static(owner, name), owner.__module__, bound=True)
            if description != "value" or name not in fields:
                yield name, description


def _base(owner: type) -> type | None:
    """The nearest public class that it is one of: programs call its methods and catch it by that name."""
    ours = (
        one for one in owner.__mro__[1:] if one.__module__.startswith("steersman") or issubclass(one, BaseException)
    )
    public = (base for base in ours if not base.__name__.startswith("_"))
    return next((base for base in public if not base.__module__.startswith((*CLIENT_PARTS, TESTING_PARTS))), None)


def _description(value: Any, module: str, *, bound: bool = False) -> str:
    """A function's parameters, or what else a name stands for."""
    if isinstance(value, property):
        return "property"
    called = not isinstance(value, staticmethod) and bound
    value = getattr(value, "__func__", value)
    if not callable(value):
        return "value"
    if not bound and module != value.__module__ and getattr(value, "__qualname__", ""):
        return f"{value.__module__}.{value.__qualname__}"
    try:
        signature = inspect.signature(value)
    except (TypeError, ValueError):
        return "callable"
    prefix = "async " if inspect.iscoroutinefunction(inspect.unwrap(value)) else ""
    if inspect.isclass(value):
        base = _base(value)
        prefix = f"class {base.__name__} " if base else "class "
    parameters = [each for each in list(signature.parameters.values())[called:] if each.name != "_origin"]
    plain = [each.replace(annotation=inspect.Parameter.empty, default=_default(each)) for each in parameters]
    return f"{prefix}{signature.replace(parameters=plain, return_annotation=inspect.Signature.empty)}"


class _Unspoken:
    """A default that has no literal."""

    def __repr__(self) -> str:
        return "..."


def _default(parameter: inspect.Parameter) -> Any:
    try:
        ast.literal_eval(repr(parameter.default))
    except (ValueError, SyntaxError):
        return parameter.default if parameter.default is parameter.empty else _Unspoken()
    return parameter.default


class Parameters(NamedTuple):
    """Of a signature: name → default ("" for none), and which of them may be given by place."""

    defaults: dict[str, str]
    placed: list[str]
    more: bool  # any number by place
    named: bool  # any name


def _parameters(text: str) -> Parameters:
    arguments = ast.parse(f"lambda {text[text.index('(') + 1 : -1]}: 0", mode="eval").body.args
    placed = [one.arg for one in (*arguments.posonlyargs, *arguments.args)]
    defaults = dict.fromkeys(placed, "")
    defaults.update(
        zip(placed[len(placed) - len(arguments.defaults) :], map(ast.unparse, arguments.defaults), strict=True)
    )
    for one, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True):
        defaults[one.arg] = ast.unparse(default) if default is not None else ""
    return Parameters(defaults, placed, arguments.vararg is not None, arguments.kwarg is not None)


def broken(old: str, new: str) -> str:
    """Why a call that was right is not any more, or means something else."""
    if not old.endswith(")"):
        return "" if old == new or "." in old else f"it was a {old} and is {new}"
    if not new.endswith(")"):
        return "" if "." in new else f"it was called as {old} and is a {new}"
    if old.partition("(")[0] != new.partition("(")[0]:
        return f"it was {old.partition('(')[0] or 'a function'} and is {new.partition('(')[0] or 'a function'}"
    before, now = _parameters(old), _parameters(new)
    for name, default in before.defaults.items():
        if name not in now.defaults:
            if not now.named:
                return f"the parameter {name} is gone"
        elif now.defaults[name] != default and default:
            return f"the default of {name} was {default} and is {now.defaults[name] or 'none'}"
    for place, name in enumerate(before.placed):
        at = now.placed[place] if place < len(now.placed) else name if now.more else ""
        if at != name:
            return f"{name} is not parameter {place + 1} any more"
    required = [name for name, default in now.defaults.items() if not default and name not in before.defaults]
    return f"{', '.join(required)} must be given now" if required else ""
