"""An application that stores uploads as most do: it writes a file and closes it, without fsync.

Its client is the test, so the record of each success is on no disk that fills, and outlives the pod.
"""

from __future__ import annotations

import math
import mmap
import os
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

from steersman import quantity
from steersman.document import Document
from steersman_node.host import mounts
from tests.e2e.datahistories import classes, oldimages
from tests.e2e.datahistories.disks import Disk
from tests.e2e.monitored.traffic import fetch
from tests.support.patience import PATIENCE_S, wait_until

DIRECTORY = "uploads"
PORT = 8090
FILE_BYTES = 512 << 10
HEADER_BYTES = 16  # the upload's number
BODY = (b"upload\n" * FILE_BYTES)[: FILE_BYTES - HEADER_BYTES]
STORED = "stored"
NO_SPACE = "No space left on device"
TIMEOUT_S = 3.0
RETRY_S = 0.2
SLOWLY, AT_ONCE = "slowly", "at once"
# A claim that takes no space at first is larger than its disk, so its writer stays within its size.
CLAIM_SIZES = {
    "local": "2Gi",
    "directory": "2Gi",
    classes.OLD_IMAGE: oldimages.CLAIM_SIZE,
    classes.RESERVED: "64Mi",
    classes.SAFE: "2Gi",
    classes.HAND_MADE: "2Gi",
    classes.REPLICATED: "2Gi",
    classes.REPLICATED_RESERVED: "48Mi",
}
RUNAWAY_SIZE = "16Mi"
PAUSE_S = 0.3  # between a writer's uploads, until the disk is full
FIRST_UPLOADS = 6  # are in the cache when the disk fills at once
SLOW_START_BYTES = 32 << 20  # above the eviction threshold
SLOW_SHARE, TICK_S = 1 / 1000, 0.25  # of the disk: what the other program takes at a time
LONGEST_FULL_S = 40  # for the writers to use up the space that their volumes had taken in advance
SILENCE_S = 10  # a writer that has not answered for this long counts as held
# dd fails if a write or the close does.
HANDLER = rf"""#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
exec 2>&1
[ -d /data/{DIRECTORY} ] || mkdir /data/{DIRECTORY} || exit
printf '%{HEADER_BYTES}s' $QUERY_STRING | cat - /tmp/body | dd of=/data/{DIRECTORY}/$QUERY_STRING bs=64k status=none &&
    echo {STORED}
"""
SERVE = (
    f"yes upload | head -c {len(BODY)} >/tmp/body; mkdir -p /tmp/www/cgi-bin; "
    'echo "$HANDLER" >/tmp/www/cgi-bin/upload; chmod +x /tmp/www/cgi-bin/upload; '
    f"trap exit TERM; httpd -f -p {PORT} -h /tmp/www & wait"
)


def container(image: str) -> Document:
    """The application, on the volume `data`. The image needs only busybox."""
    return {
        "name": "uploads",
        "image": image,
        "command": ["sh", "-c", SERVE],
        "env": [{"name": "HANDLER", "value": HANDLER}],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }


class Uploader:
    """The application's client, in the network namespace of a host.

    Attributes:
        address: the pod's. It changes when the pod is replaced.
        most_bytes: `running` stops when this much is stored.
        stored: the uploads that the application has written without an error.
        errors: what the application said about the others. An upload without an answer is in neither list.
    """

    def __init__(self, namespace: str, address: str, most_bytes: float = math.inf) -> None:
        self.address = address
        self.most_bytes = most_bytes
        self.stored: list[int] = []
        self.errors: list[str] = []
        self._answered_at = time.monotonic()
        self._namespace = namespace
        self._numbers = count(1)

    def upload(self) -> str:
        """Send one upload, and return the answer. Raises OSError if there is none."""
        with ThreadPoolExecutor(1) as pool:  # the thread stays in the namespace
            return pool.submit(self._upload, next(self._numbers)).result()

    def _upload(self, number: int) -> str:
        mounts.enter(f"/run/netns/{self._namespace}")
        answer = fetch(self.address, PORT, f"/cgi-bin/upload?{number}", timeout_s=TIMEOUT_S).strip()
        if not answer:
            raise ConnectionError("the application was stopped during the upload")
        if answer == STORED:
            self.stored.append(number)
        else:
            self.errors.append(answer)
        self._answered_at = time.monotonic()
        return answer

    def is_storing(self) -> bool:
        """For `eventually`: whether another upload is stored."""
        answer = self.upload()
        assert answer == STORED, answer
        return True

    @contextmanager
    def running(self, pause_s: float) -> Iterator[None]:
        """Upload during the block, whatever the answers are."""
        ended = threading.Event()
        self._answered_at = time.monotonic()

        def run() -> None:
            while len(self.stored) * FILE_BYTES < self.most_bytes and not ended.wait(pause_s):
                try:
                    self.is_storing()
                except (AssertionError, OSError):
                    ended.wait(RETRY_S)

        with ThreadPoolExecutor(1) as pool:
            uploading = pool.submit(run)
            try:
                yield
            finally:
                ended.set()
                uploading.result()

    def is_stopped(self) -> bool:
        """Whether the application has failed, or has not answered for a while."""
        return bool(self.errors) or time.monotonic() > self._answered_at + SILENCE_S

    def other_errors(self) -> list[str]:
        """The errors that do not say that the space has run out."""
        return [error for error in self.errors if NO_SPACE not in error]

    def losses(self, volume: Path) -> str | None:
        """Describe the stored uploads that a volume's disk lacks. `volume` is its directory, as its node sees it."""
        flush(volume)
        kinds = Counter(_state(volume / DIRECTORY / str(number), number) for number in self.stored)
        intact = kinds.pop("intact", 0)
        if not kinds:
            return None
        details = ", ".join(f"{number} {kind}" for kind, number in kinds.most_common())
        return f"{len(self.stored) - intact} of {len(self.stored)} stored uploads are lost: {details}"


def half_of_claim(kind: str) -> int:
    """What a writer stores at most, so that only its disk runs out of space."""
    return quantity.units(CLAIM_SIZES[kind]) // 2


@contextmanager
def _all_running(writers: Sequence[Uploader], pause_s: float) -> Iterator[None]:
    with ExitStack() as stack:
        for uploader in writers:
            stack.enter_context(uploader.running(pause_s))
        yield


def fill(disk: Disk, way: str, writers: Sequence[Uploader], volumes: Sequence[Path]) -> None:
    """While the writers upload, another program takes the disk's space, and then each block that becomes free."""
    if way == SLOWLY:
        disk.take(disk.headroom()[0] - SLOW_START_BYTES)
    with _all_running(writers, PAUSE_S):
        if way == AT_ONCE:
            wait_until(lambda: all(len(each.stored) > FIRST_UPLOADS for each in writers), "the first uploads")
        while disk.take(int(SLOW_SHARE * disk.size) if way == SLOWLY else disk.size):
            time.sleep(TICK_S)
    with _all_running(writers, 0):
        ends_at = time.monotonic() + LONGEST_FULL_S
        while time.monotonic() < ends_at and not all(each.is_stopped() for each in writers):
            disk.take(disk.size)
            time.sleep(TICK_S)
    for volume in volumes:
        disk.take(disk.size)
        flush(volume)


def run_away(disk: Disk, uploader: Uploader) -> int:
    """Upload until the writer falls silent or fails. Returns the least headroom that the disk had."""
    least_bytes = disk.headroom()[0]
    with uploader.running(0):
        while not uploader.is_stopped():
            least_bytes = min(least_bytes, disk.headroom()[0])
            time.sleep(TICK_S / 5)
    return least_bytes


def flush(volume: Path) -> None:
    """Write a volume's cache out, as the kernel does after 30 seconds by default. Nobody hears of an error."""
    subprocess.run(["sync", "--file-system", volume], capture_output=True, check=False, timeout=PATIENCE_S)


def _state(file: Path, number: int) -> str:
    try:
        found = _read_from_disk(file)
    except FileNotFoundError:
        return "missing"
    except OSError as error:
        return f"unreadable ({error.strerror})"
    if found == f"{number:{HEADER_BYTES}}".encode() + BODY:
        return "intact"
    if not found:
        return "empty"
    return "with other bytes" if found.strip(b"\0") else "with only zeros"


def _read_from_disk(file: Path) -> bytes:
    """The cache keeps the bytes of a file whose write-back has failed, so this goes past it."""
    descriptor = os.open(file, os.O_RDONLY | os.O_DIRECT)
    try:
        with mmap.mmap(-1, 2 * FILE_BYTES) as aligned:
            return aligned[: os.readv(descriptor, [aligned])]
    finally:
        os.close(descriptor)
