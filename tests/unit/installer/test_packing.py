"""Releases get the dependencies of the lock file."""

import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from installer import packing
from installer.host import InstallError
from installer.packing import Platform


def test_the_lock_file_names_every_installed_dependency_with_hashes():
    packing.check_locked()
    assert all(Platform.native().locked().values())


def test_a_release_can_be_built_for_every_python_that_setup_looks_for():
    versions = set(re.findall(r"python(3\.\d+)", (Path(__file__).parents[3] / "scripts/setup").read_text()))
    assert "3.15" in versions
    assert versions == set(packing.PYTHONS)


def test_markers_are_evaluated_for_the_target(tmp_path):
    (tmp_path / "lock").write_text(
        "# comment\nold==1 ; python_full_version < '3.12' \\\n  --hash=sha256:a\n"
        "new==2 ; platform_machine == 'aarch64' \\\n  --hash=sha256:b \\\n  --hash=sha256:c\n"
    )
    assert Platform("3.13", "aarch64").locked(tmp_path / "lock") == {"new==2": ["sha256:b", "sha256:c"]}


def test_no_archive_is_built_from_other_versions(tmp_path, monkeypatch):
    locked = {pin: hashes for pin, hashes in Platform.native().locked().items() if not pin.startswith("click==")}
    monkeypatch.setattr(Platform, "locked", lambda _self: locked)
    with pytest.raises(InstallError, match=r"requirements\.lock: click=="):
        packing.build(tmp_path / "release.tar.gz", Platform.native())


@pytest.mark.parametrize("package", ["steersman/cli", "steersman_cli"])
def test_steer_starts_in_a_converted_archive_of_either_layout(package, tmp_path, monkeypatch):
    monkeypatch.setattr(packing, "_download_dependencies", lambda *_: None)
    source, converted, target = tmp_path / "source", tmp_path / "converted", Platform("3.13", "aarch64")
    directory = Platform.native().site_packages(source) / package
    directory.mkdir(parents=True)
    (directory / "__main__.py").write_text("def main(): print('started')")
    (source / "VERSION").write_text(f"0.3.0\n{Platform.native()}\nabc\n")
    packing.convert(Path(shutil.make_archive(source, "gztar", source)), converted, target)
    command = [sys.executable, "-S", converted / "bin" / "steer"]
    assert subprocess.check_output(command, env={"PYTHONPATH": target.site_packages(converted)}) == b"started\n"


def test_a_release_is_not_unpacked_in_tmp_which_may_be_in_memory(tmp_path, monkeypatch):
    source, target = tmp_path / "source", Platform("3.13", "aarch64")
    source.mkdir()
    (source / "VERSION").write_text("0.4.0\npython3.11 x86_64\nabc\n")
    archive = Path(shutil.make_archive(source, "gztar", source))
    monkeypatch.setattr(packing, "run", lambda *_arguments, **_options: "")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "unusable"))
    output = tmp_path / "build" / "release.tar.gz"
    assert packing.build(output, target, archive).platform == target
    assert list(output.parent.iterdir()) == [output]


def test_a_converted_archive_is_reused_only_for_the_same_release(tmp_path, monkeypatch):
    downloads, source, target = [], tmp_path / "source", Platform("3.99", "aarch64")
    monkeypatch.setattr(packing, "_download_dependencies", lambda *arguments: downloads.append(arguments))
    source.mkdir()
    for name, conversions in (("old", 1), ("old", 1), ("new", 2)):
        (source / "VERSION").write_text(f"0.4.0\n{Platform.native()}\n{name}\n")
        archive = Path(shutil.make_archive(source, "gztar", source))
        assert packing.archive_for(archive, Platform.native()) == archive
        converted = packing.Release.of_archive(packing.archive_for(archive, target))
        assert (converted, len(downloads)) == (packing.Release.read(source).for_platform(target), conversions)


def test_a_wheel_gives_only_its_libraries_and_their_programs_stay_executable(tmp_path):
    with zipfile.ZipFile(tmp_path / "wheel", "w") as wheel:
        for name in ("a/program", "a/tests/b.py", "a-1.data/platlib/c.py", "a-1.data/scripts/d", "../e"):
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o700 if name == "a/program" else 0o600) << 16
            wheel.writestr(entry, "")
    packing._unpack_wheel(tmp_path / "wheel", site := tmp_path / "site")
    modes = {str(path.relative_to(site)): path.stat().st_mode & 0o777 for path in site.rglob("*") if path.is_file()}
    assert modes == {"a/program": 0o755, "c.py": 0o644}
