"""Checks an error about a file against the container's mounts, and the keys and modes of their sources."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from steersman.types import Pod
from steersman.types.core import Container
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import spelling
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, Grade, listed
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.investigate.programs.failure import Failure, Mount, mounts_of
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.observe.storage import capacity
from steersman_control.insight.why.wording import prose

TOKEN_DIRECTORY: Final = "/secrets/kubernetes.io/serviceaccount"  # noqa: S105 - a path
KERNEL_DIRECTORIES: Final = ("/proc/", "/sys/", "/dev/")  # mounts that the runtime adds
RECREATE: Final = {"spec": {"strategy": {"type": "Recreate", "rollingUpdate": None}}}
_LOCK: Final = re.compile(r"(?<![a-z])f?lock(?:ed|file|ing)?(?![a-z])", re.IGNORECASE)


def explain(failure: Failure) -> Explanation | None:
    if failure.says("read-only file system", "erofs"):
        return _read_only(failure)
    if failure.says("permission denied", "eacces"):
        return _denied(failure)
    if failure.says("no space left", "enospc"):
        claims = {mount.claim for mount in failure.mounts if mount.claim}
        shortages = capacity.of_claims(failure.view, failure.pod.namespace, claims)
        return next((shortage for shortage in shortages if shortage.grade is Grade.WRONG), None)
    if failure.says("is a directory", "not a directory", "eisdir"):
        return _directory_for_file(failure)
    if failure.says("no such file", "enoent", "filenotfound") and failure.path:
        absence = absent(failure, failure.path)
        return absence and replace(absence, grade=Grade.NOTE)  # programs try optional files
    return _held_lock(failure) if _LOCK.search(prose(failure.line)) and failure.exit_code else None


def _read_only(failure: Failure) -> Explanation | None:
    path = failure.path
    mount = failure.mount_at(path)
    if mount is None:
        context = failure.container.security_context
        is_in_root = bool(path) and not path.startswith(KERNEL_DIRECTORIES)
        if not (context and context.read_only_root_filesystem and is_in_root):
            return None
        cause = Cause(
            "read-only-root",
            "{container} has readOnlyRootFilesystem, and writes to {path}, which is in no volume",
            container=failure,
            path=path,
        )
        text = "mount an emptyDir at that directory, or turn readOnlyRootFilesystem off"
        return failure.because(cause, text, "securityContext.readOnlyRootFilesystem", "volumeMounts")
    if mount.is_generated:
        reason = "is always read-only"
        text = "mount single files with subPath, or copy them into an emptyDir first"
    elif mount.spec.read_only or (mount.volume.persistent_volume_claim or {}).get("readOnly"):
        reason = "has readOnly"
        text = "remove readOnly from the mount and from the volume"
    else:
        return None
    cause = Cause(
        "read-only-mount",
        "{container} writes to {path}, but the mount of {mount} at {mount_path} {reason}",
        container=failure,
        path=path,
        mount=mount,
        mount_path=mount.path,
        reason=reason,
    )
    return failure.because(cause, text, *failure.fields_of(mount))


def _denied(failure: Failure) -> Explanation | None:
    """Explain a volume that nothing opens to the container's user. The owners of an image's files are not known."""
    mount = failure.mount_at(failure.path)
    context = failure.pod.spec.security_context
    if mount is None or not failure.uid or (context and context.fs_group is not None):
        return None
    mode = mount.mode_of(failure.path)
    if mode is not None and not mode & 0o004:
        reason = f"whose files belong to root and have mode 0{mode:o}"
    elif mount.claim:
        reason = "and the pod has no fsGroup"
    else:
        return None
    cause = Cause(
        "volume-permission",
        "user {uid} may not access {path} in {mount}, {reason}",
        uid=failure.uid,
        path=failure.path,
        mount=mount,
        reason=reason,
    )
    fields = (*failure.user_fields, Field("securityContext.fsGroup", if_unset=True), *failure.fields_of(mount)[1:])
    return failure.because(cause, "set securityContext.fsGroup in the pod", *fields)


def _directory_for_file(failure: Failure) -> Explanation | None:
    """Explain a ConfigMap or Secret that appears as a directory where the program expects one of its files."""
    for mount in failure.mounts:
        files = failure.files_in(mount.volume)
        sub_path = mount.spec.sub_path
        if files is None or (failure.path and mount.path not in failure.paths):
            continue
        if sub_path and not any(f"{file}/".startswith(f"{sub_path}/") for file in files):
            cause = Cause(
                "wrong-sub-path",
                "{path} is an empty directory, because {mount} has no file for its subPath {sub_path}",
                path=mount.path,
                mount=mount,
                sub_path=sub_path,
            )
            text = f"set subPath to {listed(files, conjunction='or')}" if files else "create that file in the volume"
            return failure.because(cause, text, *failure.fields_of(mount))
        if not sub_path and (failure.path or posixpath.basename(mount.path) in files):
            cause = Cause(
                "directory-instead-of-file",
                "{path} is a directory, because {mount} is mounted there without a subPath",
                path=mount.path,
                mount=mount,
            )
            return failure.because(cause, "set subPath to the name of the file", *failure.fields_of(mount))
    return None


# --- missing files ---


def absent(failure: Failure, path: str) -> Explanation | None:
    """Explain a missing file by a volume whose files are known, or that only another container has."""
    if TOKEN_DIRECTORY in path:
        return _no_token(failure, path)
    mount = failure.mount_at(path)
    files = failure.files_in(mount.volume) if mount else None
    if mount is None or files is None:
        return _in_other_volume(failure, path, mount)
    name = posixpath.relpath(path, mount.path)
    if name in (".", *files) or mount.spec.sub_path:
        return None
    fields = failure.fields_of(mount)
    if mount.source and failure.view.is_missing(mount.source[0], failure.pod.namespace, mount.source[1]):
        absence = missing.absence(failure.view, mount.source[0], failure.pod.namespace, mount.source[1])
        cause = absence.wrapped("{path} is missing, because the optional {cause}", path=path)
        return failure.because(cause, f"create {mount}, or correct its name", *fields)
    stem = posixpath.splitext(name)[0]
    for file in files:
        if spelling.is_similar(file, name) or posixpath.splitext(file)[0] == stem:
            cause = Cause(
                "wrong-file-name",
                "{container} reads {path}, but the file from {mount} is named {similar}",
                container=failure,
                path=path,
                mount=mount,
                similar=file,
            )
            text = f"rename the key or item to {name}, or change the path that the program reads"
            return failure.because(cause, text, *fields)
    cause = Cause(
        "file-not-in-volume",
        "{path} does not exist: {mount} has only {files}, and hides whatever the image has in {mount_path}",
        path=path,
        mount=mount,
        files=listed(files),
        mount_path=mount.path,
    )
    text = f"add {name} to {mount}, or mount single files with subPath so that the image's files stay visible"
    return failure.because(cause, text, *fields)


def _in_other_volume(failure: Failure, path: str, covering: Mount | None) -> Explanation | None:
    """Explain a file that a volume of the pod has at another path, or at this path in another container."""
    for own in failure.mounts:
        if posixpath.basename(path) in (failure.files_in(own.volume) or ()):
            cause = Cause(
                "wrong-mount-path",
                "{container} looks for {path}, but {mount}, which has that file, is mounted at {mount_path}",
                container=failure,
                path=path,
                mount=own,
                mount_path=own.path,
            )
            text = "change the mountPath, or the path that the program uses"
            return failure.because(cause, text, *failure.fields_of(own))
    for other in (*failure.pod.spec.init_containers, *failure.pod.spec.containers):
        for mount in mounts_of(failure.pod, other):
            if covering is None and mount.covers(path):
                cause = Cause(
                    "volume-not-mounted",
                    "{container} has no {path}, and only container {other} mounts {mount} at {mount_path}",
                    container=failure,
                    path=path,
                    other=other.name,
                    mount=mount,
                    mount_path=mount.path,
                )
                text = f"mount volume {mount.volume.name} at {mount.path} in {failure} too"
                return failure.because(cause, text, "volumeMounts")
    return None


def _no_token(failure: Failure, path: str) -> Explanation | None:
    pod = failure.pod
    if failure.mount_at(path) or any(volume.name.startswith("kube-api-access") for volume in pod.spec.volumes):
        return None
    field = Field("automountServiceAccountToken")
    holder = "the pod"
    if pod.spec.automount_service_account_token is None:
        holder = f"ServiceAccount {pod.spec.service_account_name}"
        field = Field(field.path, "ServiceAccount", pod.spec.service_account_name)
    cause = Cause(
        "no-service-account-token",
        "{container} needs the service account's token, but {holder} sets automountServiceAccountToken to false",
        container=failure,
        holder=holder,
    )
    return failure.because(cause, "set automountServiceAccountToken to true in the pod", field)


# --- locks ---


def co_users(view: View, pod: Pod, container: Container) -> Iterator[tuple[Mount, Pod]]:
    """Yield each claim or hostPath that a container writes to, with another running pod that does so too."""
    own = [mount for mount in mounts_of(pod, container) if _place(mount, pod) and not mount.spec.read_only]
    for other in view.list(Pod, pod.namespace) if own else ():
        running = {status.name for status in other.status.container_statuses if status.state.running is not None}
        mounts = (mount for each in other.spec.containers if each.name in running for mount in mounts_of(other, each))
        places = {_place(mount, other) for mount in mounts if not mount.spec.read_only}
        yield from ((mount, other) for mount in own if other.uid != pod.uid and _place(mount, pod) in places)


def _place(mount: Mount, pod: Pod) -> tuple[str, ...]:
    """What two mounts have in common if they show the same files. Empty for a volume that belongs to one pod."""
    if mount.spec.sub_path_expr:
        return ()
    if mount.volume.host_path:
        return pod.spec.node_name, mount.volume.host_path.path, mount.spec.sub_path
    return (mount.claim, mount.spec.sub_path) if mount.claim else ()


def _held_lock(failure: Failure) -> Explanation | None:
    view = failure.view
    pod = failure.pod
    at_path = failure.mount_at(failure.path)
    for mount, other in co_users(view, pod, failure.container):
        if failure.path and mount != at_path:
            continue
        volume = f"claim {mount.claim}" if mount.claim else str(mount)
        fields = failure.fields_of(mount)
        is_sibling = pods.workload_of(view, other) == failure.workload
        if is_sibling and other.metadata.controller != pod.metadata.controller:
            cause = Cause(
                "lock-held-by-old-pod",
                "the old pod {pod} uses the same volume ({volume}), whose lock the new one cannot get",
                pod=other.name,
                volume=volume,
            )
            text = "set the strategy to Recreate, so that the old pod stops first"
            return failure.because(cause, Fix(text, failure.workload, RECREATE), *fields)
        cause = Cause(
            "lock-held",
            "pod {pod} uses the same volume ({volume}), whose lock {container} cannot get",
            pod=other.name,
            volume=volume,
            container=failure,
        )
        text = "run one replica, or use a StatefulSet, which gives each pod its own claim"
        return failure.because(
            cause, text if is_sibling else "stop the other pod, or give each its own volume", *fields
        )
    return None
