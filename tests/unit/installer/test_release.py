"""A release is installed whole or not at all."""

import random
import shutil
import venv
from pathlib import Path

import pytest

from steersman_installer import hostfacts, packing, release
from steersman_installer.host import Host, InstallError, Layout


@pytest.fixture
def host(tmp_path):
    return Host(Layout(*(tmp_path / name for name in ("opt", "etc", "data", "units", "run"))))


@pytest.fixture
def archive(tmp_path):
    source = tmp_path / "source"
    (source / "bin").mkdir(parents=True)
    (source / "bin/steer").write_text(random.Random(1).randbytes(50_000).hex())
    (source / packing.VERSION_FILE).write_text(f"1.0\n{packing.Platform.native()}\nv1\n")
    (source / packing.COMPILED_FILE).touch()
    return Path(shutil.make_archive(source, "gztar", source))


def test_a_damaged_archive_is_named_and_leaves_nothing(host, archive):
    whole = archive.read_bytes()
    for offset in (0, *range(30, 600, 40), len(whole) // 2, len(whole) - 6):
        for damaged in (whole[:offset], whole[:offset] + b"\xff" * 4 + whole[offset + 4 :]):
            archive.write_bytes(damaged)
            with pytest.raises(InstallError, match=archive.name):
                release.install_archive(host, archive)
            assert not list(host.layout.releases.glob("*"))


def test_a_release_does_not_fill_the_disk_of_running_applications(host, archive, monkeypatch):
    monkeypatch.setattr(hostfacts, "free_mib", lambda _: 300)
    with pytest.raises(InstallError, match="only 300 MiB are free"):
        release.install_archive(host, archive)
    assert not host.changes


def test_a_release_with_a_broken_module_is_refused(tmp_path):
    venv.create(tmp_path, symlinks=True)
    servers = packing.Platform.native().site_packages(tmp_path)

    def add(module, text=""):
        path = servers / f"{module.replace('.', '/')}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    for module in (*release.SERVER_MODULES, "steersman_installer.steps"):
        add(module)
    release.compile_bytecode(tmp_path)
    (tmp_path / packing.COMPILED_FILE).unlink()
    add("steersman_net.dns.process", "import a_missing_library")
    with pytest.raises(InstallError, match="a_missing_library"):
        release.compile_bytecode(tmp_path)
    assert not (tmp_path / packing.COMPILED_FILE).exists()
