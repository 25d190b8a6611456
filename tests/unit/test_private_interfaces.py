"""The private parts of libraries that the product calls or overrides. Any release may change them.

So these libraries have a ceiling in pyproject.toml. Before you raise one, run this file and `./check` with the
new version. An override of a method that was renamed would otherwise just stop being called.
"""

import inspect
import tomllib
from pathlib import Path

import pytest
from aiohttp import BaseConnector, web
from aiohttp._websocket.helpers import websocket_mask
from aiohttp.base_protocol import BaseProtocol
from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize(
    ("method", "parameters"),
    [
        (BaseProtocol._drain_helper, ["self"]),
        (web.BaseRequest._prepare_hook, ["self", "response"]),
        (BaseConnector._create_connection, ["self", "req", "traces", "timeout"]),
    ],
)
def test_a_private_method_of_aiohttp_has_the_expected_parameters(method, parameters):
    assert inspect.iscoroutinefunction(method)
    assert list(inspect.signature(method).parameters) == parameters


def test_aiohttp_masks_a_frame_in_place():
    payload = bytearray(b"\x01\x01\x01\x01\x01")
    websocket_mask(b"\x00\x01\x02\x03", payload)
    assert payload == b"\x01\x00\x03\x02\x01"


@pytest.mark.parametrize("library", ["aiohttp", "pyroute2"])
def test_a_library_whose_private_parts_we_use_has_a_ceiling(library):
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    (requirement,) = (each for each in map(Requirement, project["dependencies"]) if each.name == library)
    assert "<" in {specifier.operator for specifier in requirement.specifier}
