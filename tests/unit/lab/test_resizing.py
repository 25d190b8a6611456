"""The error of a host that does not join."""

from types import SimpleNamespace

from steersman_lab.resizing import _last_log_line


def test_the_last_log_line_is_quoted_if_there_is_one(tmp_path):
    topology, host = SimpleNamespace(host_directory=lambda _: tmp_path), SimpleNamespace(role="node")
    assert _last_log_line(topology, host) == ""
    (tmp_path / "log").mkdir()
    (tmp_path / "log/node.log").write_bytes(b"started \xff\nwaiting for a leader\n")
    assert _last_log_line(topology, host) == "It last logged:\n  waiting for a leader\n"
