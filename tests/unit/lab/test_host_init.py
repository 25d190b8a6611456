from steersman_lab.host_init import rotate_log


def test_a_full_log_is_rotated_while_its_writer_keeps_it_open(tmp_path, monkeypatch):
    monkeypatch.setattr("steersman_lab.host_init.MAX_LOG_BYTES", 5)
    path = tmp_path / "node.log"
    with path.open("ab", buffering=0) as output:
        for text in (b"oldest", b"previous", b"new"):
            output.write(text)
            rotate_log(str(path))
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"node.log": "new", "node.log.1": "previous"}
