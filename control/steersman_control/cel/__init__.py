"""The Common Expression Language, as Kubernetes uses it: rules of custom resources, admission policies, match conditions.

    program = compile_expression("self.min <= self.max", {"self": type_of_the_object}, BOOL)    # CompileError
    program.run({"self": document}, budget)                                                     # EvaluationError

Expressions are checked against types when they are compiled, so that a typing error is reported to the rule's author,
not to the users it is applied to. A run has a budget of steps, and the only dependency, RE2, matches in linear time.

Users' expressions run on the member's event loop, and no library can stop one that runs too long, not even Google's
cel-expr-python 0.1.4. cel-python 0.5 and common-expression-language 0.10 also lack optionals, and the latter five of
Kubernetes' libraries. They need 140 and 220 µs for two field comparisons, against 0.7 µs here.

The price is that we must follow additions to Kubernetes' libraries. `tests/integration/cel/test_published_cases.py`
runs their tests and CEL's conformance tests. Where the specification and Kubernetes disagree, we follow Kubernetes.
"""

from __future__ import annotations

from steersman_control.cel.authorizer import Authorizer, ResourceAttributes
from steersman_control.cel.names import escaped, is_reserved, unescaped
from steersman_control.cel.patterns import pattern_size, regex, unsupported_escape
from steersman_control.cel.program import BUDGET, Budget, Program, ResultTypeError, compile_expression
from steersman_control.cel.syntax import CompileError
from steersman_control.cel.types import Type, to_json
from steersman_control.cel.values import CostError, EvaluationError

__all__ = [
    "BUDGET",
    "Authorizer",
    "Budget",
    "CompileError",
    "CostError",
    "EvaluationError",
    "Program",
    "ResourceAttributes",
    "ResultTypeError",
    "Type",
    "compile_expression",
    "escaped",
    "is_reserved",
    "pattern_size",
    "regex",
    "to_json",
    "unescaped",
    "unsupported_escape",
]
