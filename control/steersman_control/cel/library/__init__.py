"""The functions of CEL's standard library and of Kubernetes' extensions (k8s.io/apiserver/pkg/cel/library).

Each module registers its overloads when it is imported. A function that scans a string or a list charges the frame's
budget for its length.
"""

from steersman_control.cel.library import (
    conversions,
    formatting,
    kubernetes,
    lists,
    operators,
    quantities,
    semver,
    strings,
    times,
)
from steersman_control.cel.library.overloads import FUNCTIONS, Overload

__all__ = [
    "FUNCTIONS",
    "Overload",
    "conversions",
    "formatting",
    "kubernetes",
    "lists",
    "operators",
    "quantities",
    "semver",
    "strings",
    "times",
]
