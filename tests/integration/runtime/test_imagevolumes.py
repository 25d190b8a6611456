"""The files of an image in a container of another."""

from __future__ import annotations

from steersman_lab import images
from steersman_node.host import mounts
from steersman_node.runtime.interface import Mount


async def test_an_images_files_can_be_read_and_run_but_not_written(bench, registry, containerd):
    built = images.build(
        [[images.File("/dir/file", b"content\n")], [images.File("/run", b"#!/bin/sh\necho it ran\n", 0o755)]],
        command=("x",),
    )
    images.push(built, registry, "library/data", "v1")
    sandbox, place = await bench.sandbox(), bench.directory / "volume"
    place.mkdir()
    try:
        for _ in range(2):  # the second time it is there
            await bench.runtime.show_image(sandbox.pod_uid, await bench.image("data:v1"), place)
        seen = Mount(str(place), "/data", read_only=True)
        output = await bench.output_of(
            "sh",
            "-c",
            "cat /data/dir/file; touch /data/new; /data/run",
            sandbox=sandbox,
            mounts=(seen,),
        )
        assert "content\n" in output
        assert "Read-only file system" in output
        assert "it ran" in output
    finally:
        mounts.unmount(place)
    (left,) = [one for one in await bench.runtime.containers() if one.key.pod_uid == sandbox.pod_uid]
    await bench.runtime.remove(left.id)
    assert "volume-" in containerd.ctr("snapshots", "ls").stdout
    await bench.runtime.remove_sandbox(sandbox.pod_uid)
    assert "volume-" not in containerd.ctr("snapshots", "ls").stdout
