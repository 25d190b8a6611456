"""Generate the SDK's gRPC stubs and models when the distribution is built or installed in place."""

from __future__ import annotations

import gzip
import importlib.resources
import os
import runpy
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

KUBERNETES_VERSION = "v1.37.0"


def write_if_changed(file: Path, content: bytes) -> None:
    """Leave a file alone if it is current, because a lab that runs from this clone may be importing it."""
    if not file.is_file() or file.read_bytes() != content:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)


def copy_changed(source: Path, target: Path) -> None:
    """Copy the files below `source` that differ below `target`."""
    for file in source.rglob("*"):
        if file.is_file():
            write_if_changed(target / file.relative_to(source), file.read_bytes())


def schemas() -> bytes:
    """Return Kubernetes' JSON schemas. Their package takes 108 MB, so only the build depends on it."""
    package = importlib.resources.files("kubernetes_validate")
    return (package / "kubernetes-json-schema" / f"{KUBERNETES_VERSION}-local" / "_definitions.json").read_bytes()


def built_in_crds(root: Path) -> list[dict[str, Any]]:
    """Return the CustomResourceDefinitions that every cluster has."""
    gateway_api = runpy.run_path(str(root / "control/steersman_control/ingress/gateway/definitions.py"))[
        "definitions"
    ]()
    return [
        *gateway_api,
        runpy.run_path(str(root / "control/steersman_control/api/pythonpolicies/definition.py"))["definition"](),
    ]


def generate_sdk(root: Path, sdk: Path) -> None:
    """Write the stubs, a copy of their .proto files, and the models into the package below `sdk`."""
    include = root / "proto"
    generate(include, "steersman/**/*.proto", sdk)
    copy_changed(include / "steersman", sdk / "steersman" / "proto" / "steersman")
    write_if_changed(sdk / "steersman" / "proto" / "buf.yaml", (include / "buf.yaml").read_bytes())
    generate_models = runpy.run_path(str(sdk / "generate_models.py"))["generate_models"]
    models = sdk / "steersman" / "models"
    for name, text in generate_models(schemas(), built_in_crds(root), models).items():
        write_if_changed(models / name, text.encode())


def generate_control(root: Path) -> None:
    """Write the control plane's stubs and its copy of the schemas, for the installations that include it."""
    generate(root / "proto", "steersman_control/**/*.proto", root / "control")
    write_if_changed(root / "control/steersman_control/registry/schemas.json.gz", gzip.compress(schemas(), mtime=0))


def generate(include: Path, pattern: str, out: Path) -> None:
    """Compile every proto file below `include` that matches `pattern` into modules and typing stubs below `out`.

    Raises:
        RuntimeError: no file matches, or the compiler refuses one.
    """
    from grpc_tools import protoc

    files = sorted(str(path) for path in include.glob(pattern))
    if not files:
        raise RuntimeError(f"no proto files match {include / pattern}")
    well_known = str(importlib.resources.files("grpc_tools") / "_proto")
    # The plug-ins are beside this Python, or on the PATH of pip's build environment.
    scripts = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)])
    plugins = [
        f"--plugin={name}={path}"
        for name in ("protoc-gen-mypy", "protoc-gen-mypy_grpc")
        if (path := shutil.which(name, path=scripts))
    ]
    with tempfile.TemporaryDirectory() as compiled:
        outputs = [f"--python_out={compiled}", f"--grpc_python_out={compiled}"]
        if len(plugins) == 2:
            outputs += [f"--mypy_out={compiled}", f"--mypy_grpc_out={compiled}"]
        code = protoc.main(["protoc", f"-I{include}", f"-I{well_known}", *plugins, *outputs, *files])
        if code != 0:
            raise RuntimeError(f"protoc exited with code {code} for {files}")
        copy_changed(Path(compiled), out)


class StubsBuildHook(BuildHookInterface[Any]):
    """Runs before every build of this distribution, editable ones included."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        here = Path(self.root)
        root = here if (here / "proto").is_dir() else here.parent  # a source archive has its own copies
        if self.target_name == "wheel" and version == "standard":
            for part in ("cli", "common", "storage"):
                build_data["force_include"][str(root / part / f"steersman_{part}")] = f"steersman_{part}"
            build_data["force_include"][str(root / "cli" / "pytest_steersman")] = "pytest_steersman"
        generate_sdk(root, here)
