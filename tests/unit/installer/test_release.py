"""A release is installed whole or not at all."""

import random
import shutil
import venv
from pathlib import Path

import pytest

from installer import hostfacts, packing, release
from installer.host import Host, InstallError, Layout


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


def test_the_dns_module_may_be_missing_but_not_broken(tmp_path):
    venv.create(tmp_path, symlinks=True)
    servers = packing.Platform.native().site_packages(tmp_path) / "steersman_servers"

    def add(module, text=""):
        path = servers / f"{module.replace('.', '/')}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    add("__init__", "import sys; sys.path.insert(0, __path__[0])")
    for module in release.SERVER_MODULES.split(", ")[1:]:
        add(module)
    release.compile_bytecode(tmp_path)  # like version 0.2.0, this release has no net.dns.process
    (tmp_path / packing.COMPILED_FILE).unlink()
    add("net.dns.process", "import a_missing_library")
    with pytest.raises(InstallError, match="a_missing_library"):
        release.compile_bytecode(tmp_path)
    assert not (tmp_path / packing.COMPILED_FILE).exists()
