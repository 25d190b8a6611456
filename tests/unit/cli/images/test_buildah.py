import getpass
import os

from steersman_cli.images import buildah


def test_a_user_without_subordinate_ids_is_told_how_to_get_some(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "getuid", lambda: 1001)
    monkeypatch.setattr(getpass, "getuser", lambda: "second")
    subuid = tmp_path / "subuid"
    subuid.write_text("first:100000:65536\n")
    assert "usermod --add-subuids" in buildah._rootless_advice(subuid)
    subuid.write_text("first:100000:65536\n1001:165536:65536\n")
    assert buildah._rootless_advice(subuid) == ""
