"""Makes buildah's cache depend on the stages and images that RUN instructions mount.

Buildah ignores their content, so it would reuse a step that saw older files. The rewritten Dockerfile declares an argument
before each such step (see `rewriting.mount_argument`). Its value is found here, before the build.
"""

from __future__ import annotations

import hashlib
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from steersman_cli.images.dockerfile.parser import Stage
from steersman_cli.images.dockerfile.request import Request
from steersman_cli.images.dockerfile.rewriting import mount_argument
from steersman_cli.images.dockerfile.variables import Evaluator
from steersman_cli.images.localimage import LocalImage
from steersman_common.images.platforms import Platform
from steersman_common.process.scratch import scratch_directory

Build = Callable[[Sequence[str]], None]  # builds the prepared Dockerfile with these options, and gives it no name
Inspect = Callable[[str, Platform, Sequence[str]], LocalImage]  # takes an image, its platform and further options


def with_cache_keys(
    request: Request, evaluator: Evaluator, used: Sequence[Stage], build: Build, inspect: Inspect
) -> list[str]:
    """Return the request's options with a value for each mount's argument. Raises BuildError.

    A mounted stage is built first. The build itself then finds it in the cache.
    """
    options = list(request.options)
    if "--no-cache" in options:
        return options
    pull = ["--pull-always"] if "--pull-always" in options else []
    # The stages are in order, so the keys that a mounted stage needs itself are known when it is built.
    platforms = {source: evaluator.platform(stage) for stage in used for source in evaluator.mounted(stage)}
    for source, platform in platforms.items():
        if stage := evaluator.stage_named(source):
            target = stage.start.words[2] if stage.name else source
            identity = _image_id(build, Request(request.context, options).with_value("--target", target))
        else:
            identity = " ".join(inspect(source, platform, pull).layers)
        options += ["--build-arg", f"{mount_argument(source)}={hashlib.sha256(identity.encode()).hexdigest()[:16]}"]
    return options


def _image_id(build: Build, options: Sequence[str]) -> str:
    with tempfile.TemporaryDirectory(prefix="steer-build-", dir=scratch_directory()) as directory:
        file = Path(directory, "id")
        build([*options, "--iidfile", str(file)])
        return file.read_text(encoding="utf-8")
