"""Install conda-forge's Helm into `.venv`, unless the machine has Helm 4. Part of scripts/setup. Debian has no Helm package.

usage: setup_helm.py SECONDS_FOR_EACH_DOWNLOAD
"""

from __future__ import annotations

import asyncio
import importlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from steersman_cli.packages import program

CONDA_CLIENT: Final = "py-rattler==0.30.0"  # the conda project's library; it is removed after this one use
PACKAGE: Final = "linux-64/kubernetes-helm-4.2.0-h519d9b9_0.conda"
SHA256: Final = "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b"


async def install(directory: Path, timeout_s: float) -> None:
    pip = [sys.executable, "-m", "pip", "install", "-qq", "--retries=1", "--no-compile", "--only-binary=:all:"]
    subprocess.run([*pip, "--target", directory, CONDA_CLIENT], check=True, timeout=timeout_s)  # noqa: ASYNC221
    sys.path.insert(0, str(directory))
    rattler = importlib.import_module("rattler")
    url = rattler.Channel("conda-forge").base_url + PACKAGE
    download = importlib.import_module("rattler.package_streaming").download_and_extract
    async with asyncio.timeout(timeout_s):
        digest, _md5 = await download(rattler.Client(), url, directory / "package")
    if digest.hex() != SHA256:
        raise ValueError(f"{url} has the SHA-256 {digest.hex()} instead of {SHA256}")
    (directory / "package/bin/helm").chmod(0o755)
    shutil.move(directory / "package/bin/helm", program.SETUP_PATH)


def main() -> None:
    if program.platform_name() == "linux-amd64" and not program.find():
        print("\033[1m==>\033[0m Installing Helm from conda-forge", file=sys.stderr)
        program.SETUP_PATH.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=program.SETUP_PATH.parent) as directory:
            asyncio.run(install(Path(directory), float(sys.argv[1])))


if __name__ == "__main__":
    try:
        main()
    except Exception as error:
        sys.exit(f"setup: cannot install Helm: {str(error) or 'timed out'}")
