"""Device files and CDI devices in real containers."""

import json
import os
import stat
from functools import partial

import pytest

from steersman_node.runtime.interface import Device, RuntimeFailure
from steersman_node.runtime.oci import cdi


async def test_a_directory_of_devices_appears_with_the_plugins_permissions(bench, tmp_path):
    (tmp_path / "card").mkdir()
    os.mknod(tmp_path / "card/fuse", stat.S_IFCHR | 0o666, os.makedev(10, 229))  # containers may not use it by default
    script = "true </dev/x/card/fuse && echo read; (true >/dev/x/card/fuse) 2>/dev/null || echo no-write"
    output = await bench.output_of("sh", "-c", script, devices=(Device(str(tmp_path), "/dev/x", permissions="r"),))
    assert output.split() == ["read", "no-write"]


async def test_a_cdi_device_brings_its_files_variables_and_hooks(bench, tmp_path, monkeypatch):
    monkeypatch.setattr(cdi, "resolve", partial(cdi.resolve, directories=[tmp_path]))
    with pytest.raises(RuntimeFailure, match=r"unresolvable CDI devices example\.com/gpu=0"):
        await bench.run("true", cdi_devices=("example.com/gpu=0",))
    library = tmp_path / "library"
    library.touch()
    edits = {
        "env": ["GPU=0"],
        "deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/zero"}],
        "mounts": [{"hostPath": str(library), "containerPath": "/opt/library", "options": ["bind", "ro"]}],
        "hooks": [{"hookName": "createContainer", "path": "/bin/sh", "args": ["sh", "-c", f"echo hook >{library}"]}],
    }
    spec = {"cdiVersion": "0.5.0", "kind": "example.com/gpu", "devices": [{"name": "0", "containerEdits": edits}]}
    (tmp_path / "gpu.json").write_text(json.dumps(spec))
    script = "echo $GPU; head -c 3 /dev/gpu0 | wc -c; cat /opt/library"
    assert (await bench.output_of("sh", "-c", script, cdi_devices=("example.com/gpu=0",))).split() == ["0", "3", "hook"]
