from steersman_node.envoy.process import EnvoyProcess


async def test_a_full_log_is_rotated_while_its_writer_keeps_it_open(tmp_path, monkeypatch):
    monkeypatch.setattr("steersman_node.envoy.process.MAX_LOG_BYTES", 5)
    path = tmp_path / "envoy.log"
    with path.open("ab", buffering=0) as output:
        for text in (b"oldest", b"previous", b"new"):
            output.write(text)
            await EnvoyProcess(tmp_path, "node-1").rotate_log()
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {
        "envoy.log": "new",
        "envoy.log.1": "previous",
    }
