"""The images of the generated pods: this machine's busybox, the scripts in programs/, and differing configurations."""

from __future__ import annotations

import struct
from functools import cache
from pathlib import Path

from bench.peers.images import REGISTRY
from steersman_lab import images
from steersman_lab.images import File
from tests.differential.engine.documents import Json

REPOSITORY = "test"
PRIVATE_REGISTRY = "127.0.0.1:5001"  # has the same images, but asks for a password
PROGRAMS = sorted(Path(__file__).with_name("programs").iterdir())
PASSWD = (
    b"root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\nnobody:x:65534:65534::/nonexistent:/bin/false\n"
)
GROUP = b"root:x:0:\nwheel:x:10:root\napp:x:1001:\nstaff:x:50:app\nnogroup:x:65534:\n"
BIND_SERVICE = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)  # setcap cap_net_bind_service=ep
# The arguments of `images.build`, by tag.
CONFIGS: dict[str, Json] = {
    "plain": {"command": ["report", "cmd"], "env": ["PATH=/bin"]},
    "entry": {"entrypoint": ["report", "entry"], "command": ["cmd", "$(A)"], "env": ["A=image", "IMG=a=b", "EMPTY="]},
    "names": {
        "command": ["report"],
        "env": ["HOSTNAME=0.0.0.0", "HOME=/tmp", "TERM=dumb", "WEB_PORT=80", "D=1", "D=2"],
    },
    "blank": {"entrypoint": [""], "command": ["report"], "env": ["HOME="]},
    "named": {"command": ["report"], "user": "app", "working_dir": "/home/app"},
    "pair": {"command": ["report"], "user": "app:staff", "working_dir": "/made/later"},
    "number": {"command": ["report"], "user": "1000:2000"},
    "stranger": {"command": ["report"], "user": "4242"},
    "ghost": {"command": ["report"], "user": "ghost"},
    "volume": {"command": ["report"], "user": "1000", "volumes": ["/data", "/v/declared/"]},
    "quit": {"command": ["report"], "stop_signal": "SIGQUIT"},
    "realtime": {"stop_signal": "SIGRTMIN+3"},
}
VOLUME_TAG = "files"  # the image that pods mount as a volume
VOLUME_FILES = [File("/A", b"from the volume\n"), File("/d/e/f", b"deep\n", 0o600)]


@cache
def _layers() -> list[list[File]]:
    busybox = images.busybox_files()
    own_files = [
        *(File(f"/bin/{program.name}", program.read_bytes(), 0o755) for program in PROGRAMS),
        File("/etc/passwd", PASSWD),
        File("/etc/group", GROUP),
        File("/run", directory=True),
        File("/var/run", link="/run"),
        File("/home/app", mode=0o700, directory=True, owner=1000),
        File("/data", mode=0o2750, directory=True, owner=1000),
        File("/data/seed", b"from the image", 0o640, owner=1000),
        File("/opt/capable/grep", busybox[0].data, 0o755, capabilities=BIND_SERVICE),
    ]
    return [busybox, own_files]


def reference(tag: str) -> str:
    return f"{REGISTRY}/{REPOSITORY}:{tag}"


def _push(image: images.BuiltImage, tag: str) -> None:
    images.push(image, f"http://{REGISTRY}", REPOSITORY, tag)


def push_shared() -> None:
    """Push the images that the node pulls before the first case."""
    for tag, config in CONFIGS.items():
        _push(images.build(_layers(), **config), tag)
    _push(images.build([VOLUME_FILES]), VOLUME_TAG)


def push_own(seed: int) -> None:
    """Push an image that only one case uses, so that no other case decides whether the node has it."""
    _push(images.build(_layers(), command=["report"], env=[f"CASE={seed}"]), str(seed))
