"""Create or update `.venv` with the Python that runs this file. Part of scripts/setup; uses only the standard library.

usage: setup_venv.py base|dev

uv installs the packages, because it is several times faster than pip. It gets pip's settings for the package index.
If uv fails, pip takes over. Both install the run-time dependencies from the lock file, and verify their hashes.
"""

from __future__ import annotations

import ast
import hashlib
import importlib.util
import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tomllib
import venv
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

ROOT: Final = Path(__file__).resolve().parent.parent
VENV: Final = ROOT / ".venv"
PYTHON: Final = VENV / "bin" / "python"
STAMP: Final = VENV / ".stamp"
HALF_MADE: Final = VENV / ".half-made"  # left by a run that was killed
LOCK_FILE: Final = "installer/steersman_installer/requirements.lock"
GRAFANA: Final = "monitoring/steersman_monitoring/grafana"
INPUTS: Final = (
    LOCK_FILE,
    "pyproject.toml",
    "sdk/pyproject.toml",
    "sdk/steersman/version.py",
    "scripts/generate.py",
    "lab/steersman_root.pth",
    "control/steersman_control/api/pythonpolicies/definition.py",
    "control/steersman_control/ingress/gateway/definitions.py",
    "sdk/generate.py",
    "sdk/generate_models.py",
    "scripts/setup_venv.py",
)
PIP_SECTIONS: Final = ("global", "install", ":env:")  # later ones take precedence
UV_SETTINGS: Final = {  # pip's setting -> the variable that uv reads
    "index-url": "UV_DEFAULT_INDEX",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "trusted-host": "UV_INSECURE_HOST",
    "proxy": "HTTPS_PROXY",
}
# Importing these compiles the parts of the libraries that are used, which is a fraction of what is installed.
PROGRAMS: Final = (
    "steersman_control.main, steersman_control.member.member",
    "steersman_node.main, steersman_node.agent.agent, steersman_net.dns.process",
    "steersman_lab.commands, steersman_cli.main, steersman_cli.outline.tree, steersman_cli.framework.progress",
)
SOURCES: Final = (
    "sdk/steersman",
    "common",
    "storage",
    "cli",
    "control",
    "node",
    "net",
    "lab",
    "installer",
    "monitoring",
)


def say(message: str) -> None:
    print(f"\033[1m==>\033[0m {message}", file=sys.stderr)


def fingerprint() -> str:
    """A digest of the files that decide what is installed."""
    paths = [ROOT / name for name in INPUTS]
    for pattern in ("proto/**/*.proto", f"{GRAFANA}/**/*.py"):
        paths += sorted(ROOT.glob(pattern))
    return hashlib.sha256(b"".join(path.read_bytes() for path in paths) + bytes(ROOT)).hexdigest()[:16]


def is_usable() -> bool:
    """Whether .venv is complete and belongs to this Python, which a system upgrade may have replaced."""
    return not HALF_MADE.exists() and PYTHON.resolve() == Path(sys.executable).resolve() and site_packages().is_dir()


def runs_this_clone() -> bool:
    """Whether .venv has the editable installation of this clone, which `pip install ./light`, `./sdk` or `.` replaces."""
    try:
        (record,) = site_packages().glob("steersman-*.dist-info/direct_url.json")
        origin = json.loads(record.read_text())
    except ValueError:
        return False
    source = Path(unquote(urlsplit(origin["url"]).path))
    return bool(origin.get("dir_info", {}).get("editable")) and source.resolve() == ROOT


def site_packages() -> Path:
    return Path(sysconfig.get_path("purelib", "venv", {"base": str(VENV)}))


def pip_command() -> list[str]:
    """The command that runs pip for .venv. A new environment runs pip straight from the wheel that Python comes with."""
    if (site_packages() / "pip").is_dir():
        return [str(PYTHON), "-m", "pip"]
    directories = [Path(sysconfig.get_config_var("WHEEL_PKG_DIR") or "/usr/share/python-wheels")]
    if (ensurepip := importlib.util.find_spec("ensurepip")) and ensurepip.origin:
        directories.insert(0, Path(ensurepip.origin).parent / "_bundled")  # the system's may be too old for this Python
    for directory in directories:
        if wheels := sorted(directory.glob("pip-*.whl")):
            return [str(PYTHON), str(wheels[-1] / "pip")]
    sys.exit(f"setup: {sys.executable} comes without pip. On Debian and Ubuntu: sudo apt-get install python3-pip-whl")


def pip_settings(pip: list[str]) -> dict[str, str]:
    """The settings of `pip install`, from its configuration files and variables."""
    lines = subprocess.run([*pip, "config", "list"], check=True, capture_output=True, text=True).stdout.splitlines()
    listed = dict(line.split("=", 1) for line in lines if "=" in line)
    return {
        key.removeprefix(f"{section}."): ast.literal_eval(value)
        for section in PIP_SECTIONS
        for key, value in listed.items()
        if key.startswith(f"{section}.")
    }


def install_with_uv(pip: list[str], build_requirements: list[str], generator: list[str], extras: list[str]) -> bool:
    """Install everything with uv. Returns whether that worked."""
    settings = pip_settings(pip)
    if "no-index" in settings:  # packages come from a local directory, which only pip knows
        return False
    environment = {"UV_SYSTEM_CERTS": "1", **os.environ}  # trust the system's CAs, as Debian's and Fedora's pip do
    environment |= {name: settings[key] for key, name in UV_SETTINGS.items() if key in settings}
    uv = VENV / "bin" / "uv"
    install = [str(uv), "pip", "install", "--quiet", "--python", str(PYTHON)]
    commands = [
        *([] if uv.exists() else [[*pip, "install", "--quiet", "--no-compile", "uv"]]),
        [
            *install,
            "pip",
            *build_requirements,
            f"--requirements={LOCK_FILE}",
            "--requirements=pyproject.toml",
            *(f"--extra={name}" for name in extras),
        ],
        [*install, "--no-deps", *generator],
        [*install, "--no-build-isolation", "--no-deps", "--reinstall-package=steersman", "--editable=."],
    ]
    if all(subprocess.run(command, env=environment, check=False).returncode == 0 for command in commands):
        return True
    say("uv failed; trying again with pip")
    return False


def install(extras: list[str]) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    declared = project["build-system"]["requires"]
    # The stub generator declares an older protobuf than the locked one, but does not import it.
    generator = [requirement for requirement in declared if requirement.startswith("grpcio-tools")]
    build_requirements = [*(requirement for requirement in declared if requirement not in generator), "editables"]
    pip = pip_command()
    if not install_with_uv(pip, build_requirements, generator, extras):
        pip_install = [*pip, "install", "--quiet", "--no-warn-script-location"]
        subprocess.run([*pip_install, "--ignore-installed", "pip"], check=True)
        subprocess.run([*pip_install, "--require-hashes", f"--requirement={LOCK_FILE}"], check=True)
        constraints = VENV / "constraints.txt"  # without hashes, or pip would demand them for the other packages too
        constraints.write_text(re.sub(r"\\\s+--hash=\S+", "", (ROOT / LOCK_FILE).read_text()))
        pip_install.append(f"--constraint={constraints}")
        subprocess.run([*pip_install, *build_requirements], check=True)
        subprocess.run([*pip_install, "--no-deps", *generator], check=True)
        target = f".[{','.join(extras)}]" if extras else "."
        subprocess.run([*pip_install, "--no-build-isolation", "--editable", target], check=True)


def compile_bytecode(*, libraries: bool = True) -> None:
    """Compile once what every process would otherwise compile for itself, as root or with PYTHONDONTWRITEBYTECODE."""
    click = site_packages() / "click"  # it imports some of its modules only for help
    commands = [["-m", "compileall", "-qq", *SOURCES, str(click)]]
    if libraries:
        commands += [["-c", f"import {names}"] for names in PROGRAMS]
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}
    for process in [subprocess.Popen([PYTHON, *command], env=environment) for command in commands]:
        process.wait()


def main(kind: str) -> None:
    os.chdir(ROOT)
    os.environ["PIP_DISABLE_PIP_VERSION_CHECK"] = "1"
    digest = fingerprint()
    has_dashboards = (ROOT / GRAFANA / "dashboards").is_dir()  # `git clean` may have deleted them
    if has_dashboards and is_usable() and STAMP.exists() and STAMP.read_text() in (f"{digest}-{kind}", f"{digest}-dev"):
        if runs_this_clone():
            compile_bytecode(libraries=False)  # `git pull` may have changed our sources
            return
        say("The full installation in .venv was replaced or removed: restoring it")
    for directory in (ROOT, VENV):
        if directory.exists() and not os.access(directory, os.W_OK):
            sys.exit(f"setup: {directory} is not writable. To make it yours, run: sudo chown -R {os.getuid()} {ROOT}")
    if not is_usable():
        say(f"Creating the virtual environment .venv with {sys.executable}")
        shutil.rmtree(VENV, ignore_errors=True)
        VENV.mkdir(exist_ok=True)
        HALF_MADE.touch()
        venv.create(VENV, symlinks=True)
    say("Installing Python packages into .venv")
    try:
        install(["dev"] if kind == "dev" else [])
    except subprocess.CalledProcessError:
        sys.exit("setup: the Python packages could not be installed: see pip's error above")
    compile_bytecode()
    HALF_MADE.unlink(missing_ok=True)
    STAMP.write_text(f"{digest}-{kind}")


if __name__ == "__main__":
    try:
        main(sys.argv[1])
    except OSError as error:
        sys.exit(f"setup: cannot create {VENV}: {error}")
    except KeyboardInterrupt:
        sys.exit("setup: interrupted")
