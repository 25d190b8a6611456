"""The parsers and evaluators that we wrote, each as a function of one input that either answers or refuses cleanly.

Any exception that escapes one of these functions is a fault. `test_parsers.py` gives them seeded inputs, and
`python -m tests.integration.fuzz.guided` gives them those of a coverage-guided fuzzer.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from zoneinfo import ZoneInfo

from steersman import quantity, selectors
from steersman.errors import ApiError
from steersman.types.ingress import Ingress
from steersman_control import cel, cron
from steersman_control.api.rest import protobuf
from steersman_control.api.rest.bodies import json_of_yaml
from steersman_control.api.rest.streams.spdy import Spdy, SpdyError
from steersman_control.cel.types import DYN
from steersman_control.ingress import ingresses, joining
from steersman_control.ingress.nginx import annotations
from steersman_control.ingress.nginx.values import PREFIX
from steersman_control.registry.custom import jsonpath

CEL_BUDGET = 2_000
NOW = dt.datetime(2026, 3, 28, 12, tzinfo=ZoneInfo("Europe/Berlin"))  # the day before the clocks change
DOCUMENT: dict[str, Any] = {"s": "text", "n": 3, "l": [1, 2.5, "x", None, {"a": True}], "a": 1}
for _ in range(30):
    DOCUMENT = {**DOCUMENT, "a": DOCUMENT}
KINDS = ((b"v1", b"Pod"), (b"v1", b"Secret"), (b"apiextensions.k8s.io/v1", b"CustomResourceDefinition"))


def _annotation_names() -> list[str]:
    """Every annotation that is read."""
    names: set[str] = set()

    class Noting(annotations.Annotations):
        def __init__(self, *values: Any) -> None:
            super().__init__(*values)
            self._consulted = names

    original, annotations.Annotations = annotations.Annotations, Noting  # type: ignore[misc]
    try:
        annotations.settings_of(Ingress.from_dict({"metadata": {"annotations": {f"{PREFIX}x": "x"}}}))
    finally:
        annotations.Annotations = original  # type: ignore[misc]
    return sorted(names)


ANNOTATIONS = _annotation_names()


def field(number: int, payload: bytes) -> bytes:
    """A length-delimited field of a protobuf message."""
    return _varint(number << 3 | 2) + _varint(len(payload)) + payload


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def evaluate_cel(text: str) -> None:
    with suppress(cel.CompileError, cel.EvaluationError):
        cel.to_json(cel.compile_expression(text, {"self": DYN}).run({"self": DOCUMENT}, cel.Budget(CEL_BUDGET)))


def find_jsonpath(text: str) -> None:
    with suppress(ValueError):
        jsonpath.find(DOCUMENT, text)


def parse_cron(text: str) -> None:
    try:
        schedule = cron.parse(text)
    except ValueError:
        return
    schedule.after(NOW)
    schedule.latest(NOW, NOW - dt.timedelta(days=2))


def parse_selector(text: str) -> None:
    for parse in (selectors.parse, selectors.parse_fields):
        try:
            selector = parse(text)
        except ValueError:
            continue
        selector.matches({"a": "1", "b": "x"})


def parse_quantity(text: str) -> None:
    with suppress(ValueError):
        quantity.millis(quantity.canonical(text))


def translate_annotations(text: str) -> None:
    """Each line is the value of the annotation that its first character selects."""
    values = {PREFIX + ANNOTATIONS[ord(line[0]) % len(ANNOTATIONS)]: line[1:] for line in text.split("\n") if line}
    path = {"path": "/a", "pathType": "Prefix", "backend": {"service": {"name": "s", "port": {"number": 80}}}}
    spec = {"rules": [{"host": "a.example", "http": {"paths": [path]}}]}
    ingress = Ingress.from_dict({"metadata": {"name": "a", "namespace": "n", "annotations": values}, "spec": spec})
    joining.join([ingresses.translate(ingress)])


def read_yaml(text: str) -> None:
    with suppress(ApiError):
        json_of_yaml(text.encode(), strict=len(text) % 2 == 0)


def read_protobuf(data: bytes) -> None:
    for api_version, kind in KINDS:
        with suppress(ApiError):
            protobuf.to_json(b"k8s\0" + field(1, field(1, api_version) + field(2, kind)) + field(2, data))


def receive_spdy(data: bytes) -> None:
    connection = Spdy()
    with suppress(SpdyError):
        connection.receive(data[: len(data) // 2])
        connection.receive(data[len(data) // 2 :])


OF_TEXT: dict[str, Callable[[str], None]] = {
    "cel": evaluate_cel,
    "jsonpath": find_jsonpath,
    "cron": parse_cron,
    "selector": parse_selector,
    "quantity": parse_quantity,
    "annotations": translate_annotations,
    "yaml": read_yaml,
}
OF_BYTES: dict[str, Callable[[bytes], None]] = {"protobuf": read_protobuf, "spdy": receive_spdy}

# Pieces of each language, from which inputs are put together.
NUMBERS = ["0", "1", "-1", "59", "100000000", "9223372036854775807", "9" * 30, "9" * 5000, "1e999", "0.5", "²", "٣"]
WORDS = {
    "cel": [
        "self",
        "self.l",
        "self.s",
        "[[1]]",
        "[1.0]",
        "'a'",
        "b'a'",
        "null",
        "true",
        "1u",
        "{'a':1}",
        "'\\\\pL{200}'",
        "(",
        ")",
        "[",
        "]",
        ",",
        "+",
        "-",
        "*",
        "/",
        "%",
        "==",
        "<",
        " in ",
        "&&",
        "?",
        ":",
        ".a",
        ".?a",
        "dyn(",
        ".map(a,[a,a])",
        ".map(a,a+a)",
        ".map(a,{a:a})",
        ".all(x,x==x)",
        ".flatten()",
        ".sort()",
        ".distinct()",
        "lists.range(",
        "'%s'.format(",
        ".matches(",
        ".join(",
        ".split(",
        ".replace(",
        "int(",
        "string(",
        "double(",
        "timestamp(",
        "duration(",
        "quantity(",
        "url(",
        "cidr(",
        "semver(",
        "'1h'",
        "'0001-01-01T00:00:00Z'",
    ],
    "jsonpath": [
        ".a",
        "..a",
        "..",
        ".l",
        "[*]",
        ".*",
        "[",
        "]",
        ":",
        "[?(@",
        ")]",
        "==",
        "<",
        "'x'",
        "['a']",
        "{",
        "}",
    ],
    "cron": ["*", "* ", "* * * * ", " ", ",", "-", "/", "?", "feb", "sun", "30 2 ", "@every ", "@daily", "h", "ns"],
    "selector": ["a", "b", "=", "!=", "!", ",", " in ", " notin ", "(", ")", "a>", "a<", "/", " ", "\\"],
    "quantity": [".", "e", "E", "Ki", "Ei", "m", "n", "+", "-", "e9999", "e-9999"],
    "annotations": [
        "true",
        "http://",
        "https://a",
        "[",
        "]",
        ":",
        "/",
        ",",
        "$host",
        "$1",
        "s",
        "m",
        "k",
        "10.0.0.0/",
        " ",
    ],
    "yaml": [
        "a: ",
        "- ",
        "\n",
        "  ",
        "[",
        "]",
        "{",
        "}",
        ",",
        "&a ",
        "*a",
        "<<: ",
        "!!int ",
        "!!binary ",
        "'",
        "? ",
        "0x",
    ],
}
