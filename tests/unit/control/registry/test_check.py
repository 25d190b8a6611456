"""The compiled check is used only for busy kinds, so it must not change the outcome of a write."""

from __future__ import annotations

import sys
from typing import Any

import pytest

from steersman_control.registry import REGISTRY, structure
from steersman_control.registry.schemas import BUSY_DOCUMENTS, BUSY_PERIOD_S, Check, compile_check

SECRET = REGISTRY.find(kind="Secret").schema
QUOTA = REGISTRY.find(kind="ResourceQuota").schema
DOCUMENT = {"metadata": {"name": "a"}}


def outcomes(check: Check, documents: int) -> set[bool]:
    return {check.is_valid(DOCUMENT) for _ in range(documents)}


def test_a_check_is_compiled_only_when_its_kind_is_busy() -> None:
    now = 0.0
    check = Check(SECRET, lambda: now)
    assert outcomes(check, BUSY_DOCUMENTS - 1) == {False}

    now += BUSY_PERIOD_S + 1
    assert outcomes(check, BUSY_DOCUMENTS) == {False}

    assert check.is_valid(DOCUMENT)


def test_documents_are_still_walked_if_the_library_is_gone(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setitem(sys.modules, "jsonschema_rs", None)

    assert outcomes(Check(SECRET, lambda: 0.0), 2 * BUSY_DOCUMENTS) == {False}
    assert "writes of Secret use more CPU time" in caplog.text


TIMES = [
    *(f"2025-{month:02}-{day:02}T00:00:00Z" for month in range(14) for day in range(33)),
    *(f"2025-01-01T{time}Z" for time in ("23:59:59", "24:00:00", "00:60:00", "00:00:60")),
    "0000-01-01T00:00:00Z",
]
BYTES = [f"{start}{last}".ljust(4, "=") for start in ("A", "AA") for last in "ABEQRgw089+/"]
UNITS = ["", "n", "u", "m", "k", "M", "G", "T", "P", "E", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]
QUANTITIES = [f"{number}{unit}" for number in (1, 7, 8, 9, 10, 100, 512, 999) for unit in UNITS]


@pytest.mark.parametrize(
    ("schema", "documents"),
    [
        (SECRET, [{"metadata": {"creationTimestamp": time}} for time in TIMES]),
        (SECRET, [{"data": {"a": data}} for data in BYTES]),
        (QUOTA, [{"spec": {"hard": {"a": quantity}}} for quantity in QUANTITIES]),
    ],
    ids=["times", "bytes", "quantities"],
)
def test_the_walk_does_not_change_what_the_check_accepts(schema: Any, documents: list[Any]) -> None:
    accepted = list(filter(compile_check(schema), documents))

    assert accepted
    assert [structure.pruned(schema, document, "", []) for document in accepted] == accepted
