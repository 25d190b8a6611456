"""Configs, secrets and small sources of bind mounts keep their contents, modes and owners."""

import os

import pytest

from steersman_cli.compose.conversion import _copies
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from tests.unit.cli.compose.conftest import one, options_of, template_of


def converted(directory, service, node=None, **sections):
    document = {"name": "shop", "services": {"app": {"image": "x", **service}}, **sections}
    return convert(Project("shop", document, (directory / "compose.yaml",)), local=False, node=node)


def with_file(file, key, node=None, **stated):
    """Convert a project that has a file at /file."""
    if key == "volumes":
        return converted(file.parent, {key: [{"type": "bind", "source": str(file), "target": "/file"}]}, node)
    service = {key: [{"source": "file", "target": "/file", **stated}]}
    return converted(file.parent, service, node, **{key: {"file": {"file": str(file)}}})


def source_of(conversion):
    (volume,) = template_of(conversion, "app")["spec"]["volumes"]
    return volume.get("secret") or volume["configMap"]


def access_of(conversion):
    """Return the file's mode with an agent that ignores the option `files`, and the option's entry."""
    return source_of(conversion).get("defaultMode", 0o644), options_of(conversion, "app").get("files", {}).get("/file")


@pytest.fixture
def file(tmp_path):
    (tmp_path / "file").write_text("text")
    return tmp_path / "file"


@pytest.mark.parametrize("key", ["configs", "secrets", "volumes"])
@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        (0o755, (0o755, None)),
        (0o444, (0o444, None)),
        (0o600, (0o644, {"mode": 0o600})),
        (0o744, (0o755, {"mode": 0o744})),
    ],
)
def test_a_copy_has_its_files_mode(file, key, mode, expected):
    file.chmod(mode)
    assert access_of(with_file(file, key)) == expected


@pytest.mark.parametrize("key", ["configs", "secrets", "volumes"])
def test_on_a_node_a_private_file_keeps_its_owner(file, key):
    file.chmod(0o640)
    status = file.stat()
    assert access_of(with_file(file, key, "a")) == (
        0o644,
        {"mode": 0o640, "user": status.st_uid, "group": status.st_gid},
    )


def test_the_mode_and_the_owner_in_the_compose_file_win(file):
    assert access_of(with_file(file, "secrets", mode="0400")) == (0o400, {"mode": 0o400})
    owned = with_file(file, "secrets", mode="0400", uid="70", gid="71")
    assert access_of(owned) == (0o444, {"mode": 0o400, "user": 70, "group": 71})
    assert not owned.findings


def test_a_directory_is_copied_with_its_modes_links_and_empty_directories(tmp_path):
    conf = tmp_path / "conf"
    (conf / "empty").mkdir(parents=True)
    (conf / "run.sh").write_text("run")
    (conf / "run.sh").chmod(0o755)
    (conf / "logo").write_bytes(b"\xff")
    (conf / "start").symlink_to("run.sh")
    conversion = converted(
        tmp_path, {"volumes": [{"type": "bind", "source": str(conf), "target": "/c", "read_only": True}]}
    )
    config_map = one("ConfigMap", conversion)
    contents = config_map["data"] | config_map["binaryData"]
    files = {item["path"]: (contents[item["key"]], item["mode"] & 0o111) for item in source_of(conversion)["items"]}
    assert files == {"content/logo": ("/w==", 0), "content/run.sh": ("run", 0o111), "content/start": ("run", 0o111)}
    mounts = template_of(conversion, "app")["spec"]["containers"][0]["volumeMounts"]
    assert [mount["mountPath"] for mount in mounts] == ["/c", "/c/empty"]


def test_a_directory_with_a_private_file_is_a_secret(file):
    file.chmod(0o600)
    assert _copies.of_directory(file.parent).kind == "Secret"


@pytest.mark.parametrize(
    ("prepare", "reason"),
    [
        (lambda path: path.symlink_to("/etc/passwd"), "leads out of it"),
        (lambda path: path.symlink_to("."), "cannot be read"),
        (os.mkfifo, "is not a regular file"),
        (lambda path: path.write_bytes(bytes(_copies.MAX_BYTES + 1)), "more than 1 MiB"),
    ],
)
def test_a_directory_that_cannot_be_copied_whole_is_refused(tmp_path, prepare, reason):
    prepare(tmp_path / "entry")
    with pytest.raises(_copies.NotCopyableError, match=reason):
        _copies.of_directory(tmp_path)
