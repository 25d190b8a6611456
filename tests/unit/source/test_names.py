"""Each label, annotation and similar name is spelled in one place, so that a search finds all of its uses."""

import ast
import re
from collections import defaultdict

from tests.unit.source.modules import modules

QUALIFIED_NAME = re.compile(r"(?:[a-z0-9-]+\.)+(?:io|sh|tf)/[A-Za-z0-9][-\w.]*")
API_VERSION = re.compile(r".*/v\d\w*")
UNQUALIFIED_NAMES = (
    "ContainerStatusUnknown",
    "controller-revision-hash",
    "controller-uid",
    "pod-template-hash",
    "system:node:",
)


def is_name(text: str) -> bool:
    return text in UNQUALIFIED_NAMES or bool(QUALIFIED_NAME.fullmatch(text) and not API_VERSION.fullmatch(text))


def test_no_label_or_annotation_is_spelled_twice() -> None:
    places = defaultdict(list)
    for module, tree in modules(".io/", ".sh/", ".tf/", *UNQUALIFIED_NAMES):
        is_sdk = module.startswith("steersman.")  # the SDK cannot import steersman_common, so it counts separately
        for node in ast.walk(tree):
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                name = node.value.removesuffix("=")  # the start of a selector in an f-string
                if is_name(name):
                    places[name, is_sdk].append(f"{module}:{node.lineno}")

    repeated = {name: where for (name, _), where in places.items() if len(where) > 1}
    assert not repeated, "define each name once, as in steersman_common/wellknown.py or annotations.py, and import it"
