"""Finds the `helm` program, or downloads the Helm project's release.

Helm 3 is never used: it lacks flags that `steer package` has, and does not use server-side apply.

A download is verified with a built-in SHA-256, and stored in ~/.cache/steersman.
"""

from __future__ import annotations

import hashlib
import http.client
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman_cli.machine.offline import offline
from steersman_cli.packages.charts import ChartError
from steersman_common.transport import networkerrors
from steersman_common.transport.downloads import open_url

MIN_MAJOR_VERSION: Final = 4
VERSION: Final = "v4.2.0"
DOWNLOAD_URL: Final = "https://get.helm.sh"
SHA256: Final = {  # checksums of the archives, as listed in the release notes
    "darwin-amd64": "1376ea697140e4db316736e760d5a47d12afc1524dce704476ef06fd7fdeddc6",
    "darwin-arm64": "f13f959015447b6bc309f9fd506509926543988a39035c088b52522ec95e2acb",
    "linux-amd64": "97dbeb971be4ac4b27e3839976d9564c0fb35c6f3b1da89dd1e292d236af4096",
    "linux-arm64": "1f8de130dfbd04de64978e7b852a7a547be1404956a366608276d2520b678670",
    "windows-amd64": "614f68ddc567ac9bfb0c205f869b1f83ba4e0a9aacd26cbae47743ae6082a579",
    "windows-arm64": "e740e4c19b6e2a0b428f7a52c38b7f0b092f0c43ac49870537d7e7fac9cedc07",
}
TIMEOUT_S: Final = 30  # timeout of `helm version`, and of a download that makes no progress
FILE_NAME: Final = "helm.exe" if sys.platform == "win32" else "helm"
SETUP_PATH: Final = Path(sys.prefix, "libexec", FILE_NAME)  # not in bin/, where it would hide the user's own Helm


def find() -> Path | None:
    """Return $STEERSMAN_HELM, Helm 4 from the PATH, or a copy that Steersman installed. Raises ChartError."""
    override = os.environ.get("STEERSMAN_HELM")
    program = shutil.which(override or "helm")
    if program and _is_supported(program):
        return Path(program).absolute()
    if override:
        raise ChartError(f"STEERSMAN_HELM={override} is not a working Helm {MIN_MAJOR_VERSION} or newer")
    return next((path for path in (SETUP_PATH, _download_path()) if os.access(path, os.X_OK)), None)


def _is_supported(program: str) -> bool:
    command = [program, "version", "--short"]
    try:
        output = subprocess.check_output(
            command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=TIMEOUT_S
        )
    except (OSError, subprocess.SubprocessError):
        return False
    version = re.search(rb"^v?(\d+)\.", output, re.MULTILINE)
    return version is not None and int(version[1]) >= MIN_MAJOR_VERSION


def platform_name() -> str:
    """Return Helm's name for this operating system and architecture."""
    return f"{platform.system()}-{platform.machine()}".lower().replace("x86_64", "amd64").replace("aarch64", "arm64")


def _download_path() -> Path:
    cache = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(cache, "steersman", f"helm-{VERSION}-{platform_name()}", FILE_NAME)


def download() -> Path:
    """Download Helm into the user's cache. The file appears only when it is verified and complete. Raises ChartError."""
    name, program = platform_name(), _download_path()
    url = f"{DOWNLOAD_URL}/helm-{VERSION}-{name}.{'zip' if name.startswith('windows') else 'tar.gz'}"
    if offline():
        raise _unavailable(url, "STEERSMAN_OFFLINE is set")
    if name not in SHA256:
        raise _unavailable(url, f"Steersman has no checksum for {name}")
    print(f"Downloading {url} to {program}", file=sys.stderr)
    try:
        program.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=program.parent) as directory:
            archive, unpacked = Path(directory, url.rpartition("/")[2]), Path(directory, FILE_NAME)
            with open_url(url, TIMEOUT_S) as response:
                content = response.read()
            if (digest := hashlib.sha256(content).hexdigest()) != SHA256[name]:
                raise _unavailable(url, f"its SHA-256 is {digest} instead of {SHA256[name]}")
            archive.write_bytes(content)
            write_atomically(unpacked, _read_member(archive, f"{name}/{FILE_NAME}"), 0o755, durable=True)
            unpacked.replace(program)
    except (OSError, http.client.HTTPException) as error:
        raise _unavailable(url, networkerrors.describe(error)) from None
    return program


def _read_member(archive: Path, name: str) -> bytes:
    if archive.suffix == ".zip":
        with zipfile.ZipFile(archive) as zip_file:
            return zip_file.read(name)
    with tarfile.open(archive) as tar:
        member = tar.extractfile(name)
        assert member is not None  # the archive's content is pinned
        return member.read()


def _unavailable(url: str, reason: str) -> ChartError:
    installed = f", which {path} is not" if (path := shutil.which("helm")) else ""
    return ChartError(
        f"this command needs Helm {MIN_MAJOR_VERSION} or newer{installed}. Cannot download {url}: {reason}. Install Helm "
        "(https://helm.sh/docs/intro/install/), and put it on the PATH or set STEERSMAN_HELM to its path"
    )
