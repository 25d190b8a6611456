"""When `scripts/setup` builds the project again, and what it compiles."""

import sys
from unittest import mock

import pytest

from scripts import setup_venv


def test_missing_dashboards_are_generated_again(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PIP_DISABLE_PIP_VERSION_CHECK", "1")
    dashboards = tmp_path / "monitoring/steersman_monitoring/grafana/dashboards"  # without the link monitoring/grafana
    with mock.patch.multiple(
        setup_venv,
        ROOT=tmp_path,
        VENV=tmp_path,
        STAMP=tmp_path / "stamp",
        HALF_MADE=tmp_path / "half-made",
        INPUTS=(),
        is_usable=lambda: True,
        runs_this_clone=lambda: True,
        compile_bytecode=lambda **_: None,
        install=lambda _extras: dashboards.mkdir(parents=True),
    ):
        setup_venv.main("base")
        setup_venv.main("base")  # a second installation would raise FileExistsError
        dashboards.rmdir()
        setup_venv.main("base")
    assert dashboards.is_dir()


@pytest.mark.parametrize(
    ("origins", "expected"),
    [
        ({"0.9.0": '{"dir_info": {"editable": true}, "url": "URL"}'}, True),
        ({"0.9.0+light": '{"dir_info": {}, "url": "URL/light"}'}, False),
        ({"0.9.0+client": '{"dir_info": {"editable": true}, "url": "URL/sdk"}'}, False),
        ({"0.9.0": '{"dir_info": {}, "url": "URL"}'}, False),
        ({"0.9.0": '{"dir_info": {"editable": true}, "url": "URL-copy"}'}, False),
        ({"0.9.0": ""}, False),
        ({}, False),
    ],
)
def test_only_an_editable_installation_of_the_whole_clone_is_kept(tmp_path, origins, expected):
    root = tmp_path / "my clone+ä"
    for version, origin in origins.items():
        metadata = tmp_path / f"steersman-{version}.dist-info"
        metadata.mkdir()
        (metadata / "direct_url.json").write_text(origin.replace("URL", root.as_uri()))

    with mock.patch.multiple(setup_venv, ROOT=root, site_packages=lambda: tmp_path):
        assert setup_venv.runs_this_clone() == expected


def test_bytecode_is_written_even_if_the_environment_forbids_it(tmp_path, monkeypatch):
    for name in ("cli/command.py", "library.py"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    with mock.patch.multiple(setup_venv, VENV=tmp_path, PYTHON=sys._base_executable, PROGRAMS=("library",)):
        setup_venv.compile_bytecode()
    assert sorted(path.name.partition(".")[0] for path in tmp_path.rglob("*.pyc")) == ["command", "library"]
