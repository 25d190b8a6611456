"""The examples in docstrings give the results that they show."""

import doctest
import importlib
from pathlib import Path

import pytest

PACKAGES = (
    "control",
    "installer",
    "lab",
    "net",
    "node",
    "steersman",
    "steersman_cli",
    "steersman_common",
    "steersman_storage",
)


@pytest.mark.parametrize("package", PACKAGES)
def test_the_examples_of(package):
    root = Path(importlib.import_module(package).__path__[0])
    for path in sorted(root.rglob("*.py")):
        if b">>> " in path.read_bytes():
            name = ".".join((package, *path.relative_to(root).with_suffix("").parts)).removesuffix(".__init__")
            assert not doctest.testmod(
                importlib.import_module(name), verbose=False, optionflags=doctest.ELLIPSIS
            ).failed
