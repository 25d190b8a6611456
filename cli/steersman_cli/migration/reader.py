"""Reads a volume of the source through a temporary pod, which mounts the claim read-only and runs GNU tar.

`kubectl exec` can lose the end of a command's output and still report success. The pod therefore appends the archive's
checksum, and does not exit until the client has received it.

The pod's image needs bash, and the GNU versions of tar, find and coreutils.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import shlex
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from pathlib import PurePosixPath
from typing import Final, NamedTuple

from steersman.clock import SystemClock, SystemEntropy
from steersman.document import Document
from steersman_cli.migration.inventory import READER_LABEL, Inventory, mounts_of, name, namespace, title
from steersman_cli.migration.source import TIMEOUT_S, MigrationError, Source, kubectl_error
from steersman_common.backups.savedobjects import field_values
from steersman_common.volumes import archives as volumearchives
from steersman_storage.volumes.transfer import CHUNK

DEFAULT_IMAGE: Final = "docker.io/library/debian:13-slim"
IMAGE_ADVICE: Final = "--image must name an image with bash, GNU tar and GNU find that the source can pull"
MOUNT: Final = "/volume"
CONTAINER: Final = "reader"
START_S: Final = 300.0
POLL_S: Final = 0.5
ESTIMATE_S: Final = 30.0
LIFETIME_S: Final = 7 * 86400  # how long a reader pod runs if a killed migration leaves it behind
DIGEST_LENGTH: Final = 64
START_FAILURES: Final = {"ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull", "StartError", "Error"}
CHECK_TOOLS: Final = (
    "tar --sort=name --xattrs --version && find . -maxdepth 0 -printf '' && type du sha256sum sort tee wc"
)
MEASURE: Final = (
    r"du -sk . && find . -printf x | wc -c && find . -printf '%p %y %s %T@ %m %U %G\0' | sort -z | sha256sum"
)


class Contents(NamedTuple):
    """A volume's disk usage in bytes, its number of files, and a hash of their names, sizes, times and permissions."""

    size: int
    files: int
    fingerprint: str


class Reader:
    """A running reader pod. Its methods raise MigrationError."""

    def __init__(self, source: Source, pod: Document, directory: str = MOUNT) -> None:
        self._source, self._pod, self._directory = source, pod, directory

    def _exec(self, script: str, *flags: str) -> list[str]:
        pod = [name(self._pod), f"--namespace={namespace(self._pod)}", f"--container={CONTAINER}"]
        script = (
            f"set -o pipefail; export LC_ALL=C.UTF-8 2>/dev/null; cd {shlex.quote(self._directory)} || exit; {script}"
        )
        return ["exec", *pod, *flags, "--", "bash", "-c", script]

    async def check_tools(self) -> None:
        try:
            await self._source.run(*self._exec(CHECK_TOOLS))
        except MigrationError as error:
            raise MigrationError(f"{error}. {IMAGE_ADVICE}") from None

    async def measure(self) -> Contents:
        match (await self._source.run(*self._exec(MEASURE), timeout_s=None)).split():
            case [kibibytes, ".", files, fingerprint, "-"]:
                return Contents(int(kibibytes) << 10, int(files), fingerprint)
        raise MigrationError("the connection to the source was lost while the volume was measured")

    async def archive(self, warn: Callable[[str], None]) -> AsyncGenerator[bytes, None]:
        """The volume's archive. Raises MigrationError instead of ending if it is incomplete or damaged."""
        marker = SystemEntropy().token(32)
        tar = shlex.join(volumearchives.create_command(PurePosixPath("."), block=False))
        script = (
            f'exec 3>&1; sum=$({tar} | tee /dev/fd/3 | sha256sum) || exit; printf %s%.64s {marker} "$sum"; read -r _'
        )
        digest, tail, trailer_length = hashlib.sha256(), b"", len(marker) + DIGEST_LENGTH
        async with self._source.process(*self._exec(script, "--stdin")) as child:
            assert child.stdin is not None
            assert child.stdout is not None
            assert child.stderr is not None
            messages = asyncio.ensure_future(child.stderr.read())
            while not (len(tail) == trailer_length and tail.startswith(marker.encode())):
                async with asyncio.timeout(TIMEOUT_S):
                    received = await child.stdout.read(CHUNK)
                if not received:
                    raise MigrationError(f"the archive is incomplete: {kubectl_error(await messages)}")
                received = tail + received
                chunk, tail = received[:-trailer_length], received[-trailer_length:]
                if chunk:
                    digest.update(chunk)
                    yield chunk
            if tail[len(marker) :] != digest.hexdigest().encode():
                raise MigrationError("the archive's checksum differs from the one computed in the source")
            child.stdin.write(b"\n")
            child.stdin.close()
            async with asyncio.timeout(TIMEOUT_S):
                await child.wait()
            for line in (await messages).decode(errors="replace").splitlines():
                warn(line)


def reader_pod(source: Inventory, claim: Document, image: str, node: str, *, mounts: bool = True) -> Document:
    """The pod that reads a claim. It meets the Pod Security level "baseline"."""
    container: Document = {
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["sleep", str(LIFETIME_S)],
        "volumeMounts": [{"name": "volume", "mountPath": MOUNT, "readOnly": True}],
        "securityContext": {
            "runAsUser": 0,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"], "add": ["DAC_OVERRIDE"]},
        },
    }
    has_quota, has_defaults = (
        namespace(claim) in map(namespace, source.of_kind(kind)) for kind in ("ResourceQuota", "LimitRange")
    )
    if has_quota and not has_defaults:
        container["resources"] = {
            "requests": {"cpu": "10m", "memory": "16Mi"},
            "limits": {"cpu": "500m", "memory": "256Mi"},
        }
    volume = {"persistentVolumeClaim": {"claimName": name(claim)}} if mounts else {"emptyDir": {}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": f"steer-migrate-{SystemEntropy().suffix(8)}",
            "namespace": namespace(claim),
            "labels": {READER_LABEL: "true", "sidecar.istio.io/inject": "false"},
            "annotations": {"linkerd.io/inject": "disabled"},
        },
        "spec": {
            "containers": [container],
            "volumes": [{"name": "volume", **volume}],
            "nodeName": node,
            "restartPolicy": "Never",
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 1,
            "tolerations": [{"operator": "Exists"}],
        },
    }


@asynccontextmanager
async def running(source: Source, pod: Document) -> AsyncIterator[Reader]:
    """Run a reader pod for the duration of the block. Raises MigrationError."""
    address, clock = ("pod", name(pod), f"--namespace={namespace(pod)}"), SystemClock()
    try:
        await source.run("create", "--filename=-", "--validate=false", stdin=json.dumps(pod))
        deadline = clock.monotonic() + START_S
        while (status := json.loads(await source.run("get", *address, "--output=json"))["status"])[
            "phase"
        ] != "Running":
            is_image_bad = not START_FAILURES.isdisjoint(field_values(status, "reason"))
            if is_image_bad or status["phase"] != "Pending" or clock.monotonic() > deadline:
                advice = IMAGE_ADVICE if is_image_bad else "See the source's events"
                details = "; ".join(dict.fromkeys(field_values(status, "message")))
                raise MigrationError(f"{title(pod)} does not start in the source: {details}. {advice}")
            await asyncio.sleep(POLL_S)
        yield Reader(source, pod)
    finally:
        with suppress(MigrationError):  # `delete_readers` tries again
            await source.run("delete", *address, "--wait=false", timeout_s=ESTIMATE_S)


async def delete_readers(source: Source, namespaces: Collection[str]) -> None:
    """Delete the reader pods in these namespaces, or in all, and wait until they are gone."""
    for pod_namespace in sorted(set(map(namespace, await source.get("pods", f"--selector={READER_LABEL}")))):
        if not namespaces or pod_namespace in namespaces:
            await source.run(
                "delete", "pods", f"--namespace={pod_namespace}", f"--selector={READER_LABEL}", "--ignore-not-found"
            )


async def estimate_size(source: Source, objects: Inventory, claim: Document) -> int | None:
    """Measure a claim with `du` in one of its own pods, if that is possible. This creates nothing in the source."""
    for pod in objects.users_of(claim)[:1]:
        for container, mount in mounts_of(pod, claim):
            if not mount.keys() & {"subPath", "subPathExpr"}:
                container_args = (name(pod), f"--namespace={namespace(pod)}", f"--container={container}")
                with suppress(MigrationError, ValueError, IndexError):
                    output = await source.run(
                        "exec", *container_args, "--", "du", "-skx", mount["mountPath"], timeout_s=ESTIMATE_S
                    )
                    return int(output.split()[0]) << 10
    return None
