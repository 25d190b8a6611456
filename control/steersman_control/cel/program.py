"""Compiles expressions to programs, and runs them within a budget.

A new expression must follow Kubernetes' rules. Earlier releases accepted more, such as lists of mixed types and
`quantity('1').sign()`, and an expression that is already stored must keep working. So an expression that breaks the
rules is compiled again without them, and its program records why it would be refused as a new expression.
Kubernetes has the environments NewExpressions and StoredExpressions for the same purpose.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from steersman_control.cel.budget import charge_nested
from steersman_control.cel.closures import Code, Frame
from steersman_control.cel.compiler import Compiler
from steersman_control.cel.costs import SizeOf, estimate
from steersman_control.cel.syntax import CompileError, Literal, parse
from steersman_control.cel.types import DYN, Type, is_assignable, is_equivalent, resolved
from steersman_control.cel.values import CostError, EvaluationError

BUDGET: Final = 1_000_000  # steps of one program's run: about half a second on one core at the very worst


@dataclass(slots=True)
class Budget:
    """The remaining steps of several runs."""

    steps: int


class ResultTypeError(CompileError):
    """An expression whose result does not have the required type."""

    def __init__(self, source: str, message: str) -> None:
        super().__init__(source, 0, message)
        self.args = (message,)


@dataclass(frozen=True)
class Program:
    """A compiled expression.

    Attributes:
        type: the type of its result.
        names: the variables that it uses.
        cost: its worst-case cost by cel-go's estimate, or 0 if that was not computed.
        refusal: why the expression is not accepted unless it is already stored.
    """

    source: str
    type: Type
    names: frozenset[str]
    variables: tuple[str, ...]
    size: int
    code: Code
    cost: int = 0
    refusal: CompileError | None = None

    def run(self, values: Mapping[str, Any], budget: Budget | None = None) -> Any:
        """Evaluate the expression.

        Raises:
            EvaluationError: evaluation failed. CostError, a subclass, if it exceeded the budget.
        """
        allowance = BUDGET if budget is None else min(budget.steps, BUDGET)
        frame: Frame = [allowance - self.size, set(), *(values.get(name) for name in self.variables)]
        if frame[0] < 0:
            raise CostError
        try:
            result = self.code(frame)
            if result is not True and result is not False:
                charge_nested(frame, result)  # the caller will traverse the result
            return result
        except EvaluationError:
            raise
        except RecursionError:
            raise EvaluationError("the value is nested too deeply") from None
        except (TypeError, KeyError, AttributeError, ValueError, OverflowError) as error:
            # Only a value whose type differs from its schema's can lead here.
            raise EvaluationError(f"no such overload: {error}") from None
        finally:
            if budget is not None:
                budget.steps -= allowance - frame[0]


def compile_expression(
    source: str,
    variables: Mapping[str, Type],
    result: Type | Sequence[Type] = DYN,
    *,
    constructs: Mapping[str, Type] | None = None,
    size_of: SizeOf | None = None,
    stored_variables: Mapping[str, Type] | None = None,
    has_bind: bool = False,
) -> Program:
    """Parse and check an expression. A caller that validates new expressions must check `Program.refusal`.

    Args:
        source: the expression.
        variables: the type of each variable.
        result: the type of the result, or several allowed types.
        constructs: the object types that the expression may construct, by name. A type without fields is open: it
            accepts any field, and has nested types such as `Object.spec`.
        size_of: gives the maximum sizes of the variables' values. With it, the program gets a cost estimate.
        stored_variables: the variables for a stored expression, if earlier releases declared others.
        has_bind: whether the expression may use `cel.bind`, as only device selectors may.

    Raises:
        CompileError: not even a stored expression may have this source.
    """
    results = (result,) if isinstance(result, Type) else tuple(result)
    try:
        return _compile(Compiler(source, variables, constructs or {}, strict=True, has_bind=has_bind), results, size_of)
    except CompileError as error:
        refusal = error.with_traceback(None)
    compiler = Compiler(source, stored_variables or variables, constructs or {}, strict=False, has_bind=has_bind)
    return replace(_compile(compiler, results, size_of), refusal=refusal)


def _compile(compiler: Compiler, results: tuple[Type, ...], size_of: SizeOf | None) -> Program:
    source = compiler.source
    tree = parse(source, strict=compiler.strict)
    try:
        result_type, code = compiler.compile(tree)
        cost = estimate(tree, compiler, size_of) if size_of is not None else 0
    except RecursionError:
        raise CompileError(source, 0, "the expression is nested too deeply") from None
    result_type = resolved(result_type)
    if compiler.strict:
        fits = any(allowed is DYN or is_equivalent(allowed, result_type) for allowed in results)
    else:
        fits = any(is_assignable(allowed, result_type, {}) for allowed in results)
    if not fits:
        message = f"must evaluate to {' or '.join(map(str, results))} but got {result_type}"
        if result_type.kind == "dyn" and results[0].kind in ("bool", "string"):
            message += f": wrap the expression in {results[0]}()"
        raise ResultTypeError(source, message)
    return Program(source, result_type, frozenset(compiler.used), tuple(compiler.inputs), compiler.size, code, cost)


class TypedCall(NamedTuple):
    """A call of a function or operator. `types` are those of its arguments, starting with a method's target."""

    name: str
    types: tuple[Type, ...]
    is_constant: bool  # whether all arguments are literals


def typed_calls(source: str, variables: Mapping[str, Type], constructs: Mapping[str, Type]) -> list[TypedCall]:
    """Return the calls in a stored expression. Raises CompileError."""
    compiler = Compiler(source, variables, constructs, strict=False)
    tree = parse(source)
    compiler.compile(tree)
    calls = []
    for call in compiler.calls.values():
        arg_types = tuple(compiler.types[id(arg)] for arg in call.args)
        calls.append(TypedCall(call.name, arg_types, all(isinstance(arg, Literal) for arg in call.args)))
    return calls
