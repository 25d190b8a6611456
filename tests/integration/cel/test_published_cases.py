"""The evaluator passes CEL's conformance tests and the tests of Kubernetes' CEL libraries, with listed exceptions.

The cases are not part of this repository. Clone github.com/google/cel-spec, github.com/kubernetes/apiserver and
github.com/kubernetes/apiextensions-apiserver into one directory, the last two at the version that we serve. Then run:

    STEERSMAN_CEL_CASES=DIRECTORY ./check tests/integration/cel/test_published_cases.py

Errors are compared by their presence, not by their wording.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from pathlib import Path

import pytest

from tests.integration.cel import kubernetes_cases, spec_cases

pytestmark = [pytest.mark.release, pytest.mark.needs("cel-cases")]

RUNNERS = {
    "cel-spec": spec_cases.outcomes,
    "apiserver": kubernetes_cases.library_outcomes,
    "apiextensions-apiserver": kubernetes_cases.rule_outcomes,
}
# For each repository, the reasons why cases fail, and patterns for their names.
EXCEPTIONS = {
    "cel-spec": {
        "Kubernetes always checks types, and refuses these expressions": (
            r"basic/\w+/unbound_is_runtime_error",
            r"comparisons/eq_literal/(not_eq_list_length|eq_mixed_types|eq_list_elem_mixed_types)",
            r"comparisons/ne_literal/ne_mixed_types",
            r"logic/(conditional/mixed_type|\w+/short_circuit_type_\w+)",
            r"parse/receiver_function_names/\w+",
        ),
        "Kubernetes has version 2 of the extension `strings`": (
            r"string_ext/format/.*(scientific notation|infinity support).*",
            r"string_ext/format/(list support for string|map support.*|dyntype support for (lists|maps))",
        ),
        "Kubernetes refuses to order NaN": (r"comparisons/(lt|gt|lte|gte)_literal/not_\w+_nan\w*",),
        "Kubernetes limits a duration to 292 years, as Go does": (
            r"timestamps/duration_conversions/toString_duration_(max|min)",
            r"timestamps/timestamp_arithmetic/(\w+_max_duration_\w+_time|\w+_duration_\w+_duration_(max|min))",
        ),
        "Steersman refuses a map literal with the keys 1 and true, which are one key in Python": (
            r"sets_ext/\w+/maps_heterogeneous_keys",
        ),
        "Kubernetes returns a value instead of an error": (
            r"fields/qualified_identifier_resolution/map_(key_float|key_null|value_repeat_key\w*)",
            r"optionals/optionals/map_(null_entry_no_such_key|present_key_invalid_field)",
            r"string_ext/value_errors/(last)?indexof_out_of_range",
        ),
    },
    "apiserver": {
        "The test assumes that every string has 12 characters": (r"TestStringLibrary/\[.*\]\.join\(.*",),
    },
    "apiextensions-apiserver": {
        "Rules never run on an object whose fields have the wrong types": (r"invalid data/has\(.*",),
    },
}


@pytest.mark.parametrize("repository", RUNNERS)
def test_only_the_listed_cases_fail(repository: str) -> None:
    outcomes = list(RUNNERS[repository](Path(os.environ["STEERSMAN_CEL_CASES"]) / repository))
    counts = Counter(outcome.left_out or ("failed" if outcome.problem else "passed") for outcome in outcomes)
    print(dict(counts))
    failures = {outcome.name: outcome.problem for outcome in outcomes if outcome.problem}
    for patterns in EXCEPTIONS[repository].values():
        for pattern in patterns:
            expected = [name for name in failures if re.fullmatch(pattern, name)]
            assert expected, f"no failing case matches {pattern}: remove the exception"
            for name in expected:
                del failures[name]
    assert not failures, "\n".join(f"{name}: {problem}" for name, problem in failures.items())
