"""The sample images of a new lab: busybox, and a guestbook like `examples/guestbook`, for manifests that need only an image.

They are built from the machine's busybox and stored in the cluster's own registry, under the name `registry.lab`.
`busybox` is also stored under its usual name as a stand-in, which nodes use only when they cannot reach Docker Hub.
"""

from __future__ import annotations

import functools
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future

from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman_common.clusterimages import retries
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.manifests import STAND_IN
from steersman_common.images.reference import Reference, parse
from steersman_lab import images
from steersman_lab.balancer import enter_network
from steersman_lab.images import BuiltImage, File
from steersman_lab.topology import LAB_REGISTRY, REGISTRY_PORT, LabError, Topology

REGISTRY_START_S = 30.0  # allows for a busy machine; the registry normally answers in under a second
BUSYBOX_TAGS = ("latest", "1.36")
PATH = "PATH=/usr/local/bin:/usr/bin:/bin"

# The store keeps entries in a file, one a line, newest last; GET lists them, POST adds one.
STORE_ENTRIES = b"""#!/bin/sh
if [ "$REQUEST_METHOD" = POST ]; then
    entry=$(head -c "${CONTENT_LENGTH:-0}" | tr -d '\\r' | tr '\\n' ' ' | head -c 200)
    [ -n "$entry" ] && printf '%s\\n' "$entry" >> /data/entries
fi
printf 'Content-Type: text/plain\\r\\n\\r\\n'
cat /data/entries 2>/dev/null
exit 0
"""
STORE_START = b"""#!/bin/sh
echo "guestbook store on $(hostname), entries in /data"
mkdir -p /data
trap 'kill $!; echo "guestbook store stops"; exit 0' TERM INT
httpd -f -vv -p 6380 -h /srv &
wait $!
"""

# The frontend answers every request with its name and what the store holds; ?entry=... signs the book.
# (`timeout wget`, because wget -T of Debian 12's busybox ends in a segmentation fault.)
FRONTEND_PAGE = b"""#!/bin/sh
store=http://store:6380/cgi-bin/entries
entry=$(httpd -d "$(printf '%s' "$QUERY_STRING" | sed -n 's/^entry=//p' | tr '+' ' ')")
if [ -n "$entry" ]; then
    entries=$(timeout 3 wget -q -O - --post-data "$entry" "$store") || problem=yes
else
    entries=$(timeout 3 wget -q -O - "$store") || problem=yes
fi
printf 'Content-Type: text/plain\\r\\n\\r\\n'
printf '%s, says %s (%s)\\n' "${GREETING:-Hello}" "$(hostname)" "$VERSION"
[ -n "$problem" ] && echo "the store does not answer at $store"
printf '%s\\n' "$entries" | sed '/^$/d; s/^/  * /'
exit 0
"""
FRONTEND_INDEX = b"""#!/bin/sh
exec /srv/cgi-bin/guestbook
"""
FRONTEND_START = b"""#!/bin/sh
echo "guestbook frontend $VERSION on $(hostname), port 8080"
trap 'kill $!; echo "guestbook frontend stops"; exit 0' TERM INT
httpd -f -vv -p 8080 -h /srv &
wait $!
"""


def _frontend(base: list[File], version: str) -> BuiltImage:
    files = [
        File("/srv/cgi-bin/guestbook", FRONTEND_PAGE, 0o755),
        File("/srv/cgi-bin/index.cgi", FRONTEND_INDEX, 0o755),
        File("/srv/healthz", b"ok\n"),
        File("/usr/bin/frontend", FRONTEND_START, 0o755),
    ]
    return images.build([base, files], command=("/usr/bin/frontend",), env=(PATH, f"VERSION={version}"))


def _store(base: list[File]) -> BuiltImage:
    files = [
        File("/srv/cgi-bin/entries", STORE_ENTRIES, 0o755),
        File("/usr/bin/store", STORE_START, 0o755),
        File("/data", directory=True, mode=0o777),
    ]
    return images.build([base, files], command=("/usr/bin/store",), env=(PATH,))


def catalogue() -> list[tuple[str, str, BuiltImage]]:
    """Return the repository, tag and image of every sample image."""
    base = images.busybox_files()
    busybox = images.busybox_image()
    return [
        *(("library/busybox", tag, busybox) for tag in BUSYBOX_TAGS),
        ("guestbook/frontend", "v1", _frontend(base, "v1")),
        ("guestbook/frontend", "v2", _frontend(base, "v2")),
        ("guestbook/store", "v1", _store(base)),
    ]


def push_all(topology: Topology, samples: list[tuple[str, str, BuiltImage]]) -> None:
    """Upload images to the registry that the hosts of the installer's tests use.

    Call this in a separate thread, because it moves the thread into the lab's network namespace.

    Raises:
        LabError: the registry times out or rejects an image.
    """
    enter_network(topology.switch)
    url = f"http://{topology.registry.at(REGISTRY_PORT)}"
    remaining_s = REGISTRY_START_S
    for repository, tag, image in samples:
        while True:
            try:
                images.push(image, url, repository, tag)
                break
            except ConnectionError as error:
                remaining_s -= 0.05
                if remaining_s <= 0:
                    raise LabError(f"the lab's registry is not responding: {error}") from error
                time.sleep(0.05)
            except (OSError, RuntimeError) as error:
                raise LabError(f"cannot push {repository}:{tag} to the lab's registry: {error}") from error


def by_name() -> dict[str, BuiltImage]:
    """The images for the cluster's registry."""
    samples = {f"{LAB_REGISTRY}/{repository}:{tag}": image for repository, tag, image in catalogue()}
    stand_in = images.busybox_image(annotations={STAND_IN: "true"})
    return samples | {f"busybox:{tag}": stand_in for tag in BUSYBOX_TAGS}


def push_missing(cluster: ClusterConfig, samples: Mapping[str, BuiltImage]) -> list[str]:
    """Store those images that the cluster's registry lacks, and return their names. Raises LabError."""
    remaining_s = REGISTRY_START_S
    while True:
        try:
            with ClusterRegistry.of(cluster) as registry:
                # In a restored lab, these names wait for their contents from the backup.
                reserved = {parse(f"{image.name}:{image.tag}") for image in registry.list() if image.missing}
                return [
                    name
                    for name, image in samples.items()
                    if parse(name) not in reserved and _push_if_absent(registry, parse(name), image)
                ]
        except ApiError as error:  # there may be no leader just now
            remaining_s -= 0.1
            if remaining_s <= 0:
                raise LabError(f"cannot push the example images to the cluster's registry: {error}") from error
            time.sleep(0.1)


def _push_if_absent(registry: ClusterRegistry, name: Reference, image: BuiltImage) -> bool:
    """Push an image unless the name exists, because it may be the user's image. Return whether it was pushed."""
    try:
        _, digest, _ = registry.manifest(name)
        # Replace only the busybox of version 0.2. It lacks the stand-in annotation, and would hide Docker Hub's image.
        if digest == image.digest or digest != _unmarked_busybox():
            return False
    except ApiError as error:
        if error.reason != "NotFound":
            raise

    def upload() -> None:
        for blob in (image.config, *image.layers):
            if not registry.has_blob(name, blob.digest):
                registry.put_blob(name, blob.digest, len(blob.data), (blob.data,))
        registry.put_manifest(name, image.manifest.media_type, image.manifest.data)

    retries.retry_push(upload, lambda _: None)
    return True


@functools.cache
def _unmarked_busybox() -> str:
    return images.busybox_image().digest


def in_thread(work: Callable[[], None]) -> Future[None]:
    """Run `work` in a new thread, because a thread that has entered a namespace must not be reused."""
    done: Future[None] = Future()

    def run() -> None:
        try:
            work()
        except BaseException as error:
            done.set_exception(error)
        else:
            done.set_result(None)

    threading.Thread(target=run, name="lab-library", daemon=True).start()
    return done
