"""Generated code refuses a library that is older than its generator, so the declared versions must agree with it."""

import re
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

ROOT = Path(__file__).resolve().parents[2]
STUBS = ROOT / "sdk/steersman/v1"


def declared(file: str) -> dict[str, Requirement]:
    settings = tomllib.loads((ROOT / file).read_text())
    texts = (*settings["build-system"]["requires"], *settings["project"]["dependencies"])
    requirements = map(Requirement, texts)
    return {each.name: each for each in requirements if each.marker is None or each.marker.evaluate()}


def stamp(file: str, prefix: str) -> str:
    match = re.search(rf"{prefix}([\d.]+)", (STUBS / file).read_text())
    assert match is not None
    return match[1]


@pytest.mark.parametrize("file", ["pyproject.toml", "light/pyproject.toml", "sdk/pyproject.toml"])
def test_the_generator_is_pinned_and_its_code_accepts_the_lowest_versions(file: str) -> None:
    requirements = declared(file)
    needed = {
        "grpcio": stamp("objects_pb2_grpc.py", "GRPC_GENERATED_VERSION = '"),
        "protobuf": stamp("objects_pb2.py", "Protobuf Python Version: "),
    }

    assert str(requirements["grpcio-tools"].specifier) == f"=={needed['grpcio']}"
    for name, version in needed.items():
        (lowest,) = requirements[name].specifier
        assert Version(lowest.version) >= Version(version), f"{file} must require {name}>={version}"


@pytest.mark.parametrize("file", ["light/pyproject.toml", "sdk/pyproject.toml"])
def test_a_part_declares_the_same_versions_as_the_full_installation(file: str) -> None:
    assert declared(file).items() <= declared("pyproject.toml").items()


@pytest.mark.skipif(sys.version_info >= (3, 15), reason="the old generator has no wheels for this Python")
def test_the_versions_that_dagster_and_kfp_need_are_allowed() -> None:
    requirements = declared("pyproject.toml")

    assert "6.33.6" in requirements["protobuf"].specifier
    assert "1.81.1" in requirements["grpcio-health-checking"].specifier
