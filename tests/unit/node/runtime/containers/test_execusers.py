"""The user of a command that does not run as its container's user."""

import os

import pytest

from steersman_node.runtime.containers.execusers import become, read_file
from steersman_node.runtime.interface import RuntimeFailure, Security
from steersman_node.runtime.oci.users import OWN_HOME

PASSWD = "root:x:0:0::/root:/bin/sh\ntoor:x:0:0::/root:/bin/sh\napp:x:10:20::/home/app:/bin/sh\n"


@pytest.mark.parametrize(("annotations", "home"), [({}, "HOME=/home/app"), ({OWN_HOME: "true"}, "HOME=/root")])
def test_the_user_brings_groups_and_a_home_unless_the_container_sets_one(annotations, home):
    spec = {"process": {"env": ["A=b", "HOME=/root"]}, "annotations": annotations}
    become(spec, Security(user="app", supplemental_groups=(77,)), PASSWD, "extra:x:30:app\n")
    assert spec["process"] == {"env": ["A=b", home], "user": {"uid": 10, "gid": 20, "additionalGids": [20, 30, 77]}}


@pytest.mark.parametrize("user", ["0", "00", "root", "toor"])
def test_run_as_non_root_refuses_every_name_of_root(user):
    with pytest.raises(RuntimeFailure, match="runAsNonRoot"):
        become({"process": {"env": []}}, Security(user=user, run_as_non_root=True), PASSWD, "")


@pytest.fixture
def root(tmp_path):
    (tmp_path / "root/etc").mkdir(parents=True)
    (tmp_path / "root/users").write_text("inside")
    (tmp_path / "users").write_text("outside")
    return tmp_path / "root"


@pytest.mark.parametrize("target", ["/users", "../users", "../../users", "/../etc/./../users", "/etc/up/up/users"])
def test_a_link_stays_in_the_container(root, target):
    (root / "etc/passwd").symlink_to(target)
    (root / "etc/up").symlink_to("..")
    (root / "up").symlink_to("..")
    assert read_file(str(root), "/etc/passwd") == "inside"


def test_a_fifo_or_a_missing_file_is_empty(root):
    os.mkfifo(root / "etc/passwd")
    assert [read_file(str(root), path) for path in ("/etc/passwd", "/etc/group", "/users/x")] == ["", "", ""]


def test_a_loop_of_links_is_an_error(root):
    (root / "etc/passwd").symlink_to("passwd")
    with pytest.raises(OSError, match="symbolic links"):
        read_file(str(root), "/etc/passwd")
