"""A release keeps working when its Python is removed. A copy of the running Python plays the host's."""

import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from steersman_common.checks.findings import Status
from steersman_installer import interpreter, packing, release
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError, Layout, run
from steersman_node.checks import python as doctor

STDLIB = Path(sysconfig.get_path("stdlib"))
NATIVE = packing.Platform.native()

pytestmark = pytest.mark.release


@pytest.fixture
def usr(tmp_path):
    usr = tmp_path / "usr"
    shutil.copytree(
        STDLIB, usr / STDLIB.relative_to(sys.base_prefix), ignore=shutil.ignore_patterns(*interpreter.UNUSED)
    )
    for library in STDLIB.parent.glob("lib*.so*"):  # a Python from conda or uv brings its own
        (usr / library.relative_to(sys.base_prefix)).symlink_to(library)
    shutil.copy(Path(sys.executable).resolve(), usr / "python3")
    yield usr
    shutil.rmtree(tmp_path)


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(release, "PROGRAMS_DIRECTORY", tmp_path / "bin")
    monkeypatch.setattr(interpreter, "run", lambda *words, **options: words[0] == "sync" or run(*words, **options))
    return Host(Layout(home=tmp_path / "o pt", run=tmp_path / "run"))


def unpack(host, name, python):
    """Create a release as the playbooks and all versions of the installer do."""
    directory = host.layout.releases / name
    site = packing._create_environment(directory, packing.Release("1.0", NATIVE, name))
    (site / "own.py").write_text(f"NAME = {name!r}")
    packing.link_python(directory, python)
    return directory


def evaluate(directory, expression):
    return run(directory / "bin/python3", "-I", "-c", f"import ctypes, own, ssl, sys; print({expression})").strip()


def test_the_current_the_previous_and_later_releases_outlive_the_hosts_python(host, usr):
    old, new = (unpack(host, name, usr / "python3") for name in ("old", "new"))
    host.layout.current.symlink_to(old)
    assert doctor.check(old)[0].status == Status.WARNING
    release.activate(host, new)
    assert not host.warnings
    assert evaluate(host.layout.current, "sys.base_prefix, sys.prefix") == f"{usr} {new}"
    assert doctor.check(new)[0].status == Status.OK
    again = Host(host.layout)
    release.activate(again, new)
    assert not again.changes

    shutil.rmtree(usr)
    assert evaluate(old, "own.NAME, sys.base_prefix") == f"old {old}/saved-python"
    assert "no security updates" in doctor.check(new)[0].message
    later = unpack(host, "later", Path(evaluate(new, "sys.executable")))
    release.activate(host, later)
    shutil.rmtree(new)
    assert evaluate(later, "own.NAME, sys.base_prefix") == f"later {later}/saved-python"


def test_a_running_process_still_imports_modules_and_starts_children(host, usr):
    directory = unpack(host, "new", usr / "python3")
    release.activate(host, directory)
    script = f"""
import os
os.system("find {usr} -type f -delete")  # dpkg can leave empty directories
import encodings.idna, ssl, subprocess, sys, xmlrpc.client
subprocess.run([sys.executable, "-I", "-c", "import own, ssl"], env={{}}, check=True)
"""
    subprocess.run([directory / "bin/python3", "-c", script], check=True)


@pytest.mark.skipif(sys.base_prefix != "/usr", reason="a Python with its own libraries finds them by its RPATH")
def test_only_the_removed_shared_libraries_come_from_the_copy(host, usr):
    directory = unpack(host, "new", usr / "python3")
    release.activate(host, directory)
    (link,) = directory.glob("host-python/libffi.*")
    link.unlink()
    link.symlink_to("/removed")
    mapped = evaluate(directory, "open('/proc/self/maps').read()")
    assert "saved-python/lib/libffi" in mapped
    assert "saved-python/lib/libssl" not in mapped
    assert "saved-python" not in evaluate(directory, "__import__('subprocess').getoutput('env')")


def test_a_failed_copy_is_reported_and_can_be_repeated(host, usr, monkeypatch):
    directory = unpack(host, "new", usr / "python3")
    with monkeypatch.context() as patch:
        patch.setattr(interpreter, "FILES", usr)  # the last step fails
        release.activate(host, directory)
    assert "will stop working" in host.warnings.pop()
    assert evaluate(directory, "own.NAME") == "new"
    release.activate(host, directory)
    assert doctor.check(directory)[0].status == Status.OK


def test_a_release_that_has_already_lost_its_python_is_refused(host):
    directory = unpack(host, "old", Path("/removed/python3"))
    assert doctor.check(directory)[0].status == Status.ERROR
    with pytest.raises(InstallError, match="/removed/python3 was removed"):
        release.check_flags(directory, "steersman-node", Flags())
