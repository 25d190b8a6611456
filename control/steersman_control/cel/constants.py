"""Checks a new expression's constant arguments, so that a mistake shows before the expression runs on a request.

Source: cel-go's validators for literals, and its evaluation of constant conversions.
"""

from __future__ import annotations

from typing import Final

from steersman_control.cel.closures import Code
from steersman_control.cel.context import Context, ResolvedCall
from steersman_control.cel.library.formatting import Clause, parse_template
from steersman_control.cel.patterns import syntax_problem
from steersman_control.cel.syntax import SOURCE_LIMIT, Call, ListExpression, Literal, MapExpression, Tree
from steersman_control.cel.values import EvaluationError

_CONVERSIONS: Final = frozenset(("bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "uint"))
_PATTERN_FUNCTIONS: Final = frozenset(("matches", "find", "findAll"))


def check_constants(context: Context, tree: Call, call: ResolvedCall, code: Code) -> None:
    """Raise CompileError if a call's constant arguments can never work."""
    try:
        if _is_constant(tree):
            code([SOURCE_LIMIT, set()])
        elif call.name in _PATTERN_FUNCTIONS:
            _check_pattern(call.args[1])
        elif call.name == "format":
            _check_format(context, *call.args)
    except EvaluationError as error:
        raise context.error(call.args[-1], f"invalid {call.name} argument: {error}") from None


def _is_constant(tree: Tree) -> bool:
    if isinstance(tree, Call):
        return tree.function in _CONVERSIONS and all(map(_is_constant, tree.args))
    return isinstance(tree, Literal)


def _check_pattern(pattern: Tree) -> None:
    if isinstance(pattern, Literal) and (problem := syntax_problem(pattern.value)):
        raise EvaluationError(problem)


def _check_format(context: Context, template: Tree, args: Tree) -> None:
    if not isinstance(template, Literal) or not isinstance(args, ListExpression):
        return
    clauses = [part for part in parse_template(template.value) if isinstance(part, Clause)]
    if len(clauses) != len(args.items):
        raise EvaluationError(f"the template has {len(clauses)} clauses, but the list has {len(args.items)} items")
    for clause, (item, _) in zip(clauses, args.items, strict=True):
        _check_clause(context, clause, item)


def _check_clause(context: Context, clause: Clause, value: Tree) -> None:
    kind = context.types[id(value)].kind
    if kind != "dyn":
        clause.check(kind)
    if isinstance(value, ListExpression):
        for item, _ in value.items:
            _check_clause(context, clause, item)
    elif isinstance(value, MapExpression):
        for key, item, _ in value.entries:
            _check_clause(context, clause, key)
            _check_clause(context, clause, item)
