"""An error of a container's program, with the files and variables that the container has."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from steersman.types import Pod
from steersman.types.core import Container, Volume, VolumeMount
from steersman_common.pods.references import claim_name
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph, mentions
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, wrong
from steersman_control.insight.why.fixes import Fix, Remedy
from steersman_control.insight.why.observe.objects import configuration
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.wording import prose

_PATH: Final = re.compile(r"(?<![\w:/.~-])/[\w.@+-][\w./@+-]{0,255}")
_SPEAKER: Final = re.compile(
    r"/[\w./-]{1,255}(?::\d{1,6})?: (?:line \d{1,6}: )?"
)  # a program that starts its message with its own path


class Mount(NamedTuple):
    """A volume, as one container mounts it."""

    spec: VolumeMount
    volume: Volume
    pod: str

    @property
    def path(self) -> str:
        return posixpath.normpath(self.spec.mount_path)

    @property
    def source(self) -> tuple[str, str] | None:
        """The kind and name of its ConfigMap or Secret."""
        reference = configuration.mounted_file(self.volume, "")
        return (reference.kind, reference.name) if reference else None

    @property
    def claim(self) -> str:
        return claim_name(self.pod, self.volume)

    @property
    def is_generated(self) -> bool:
        """Whether the node writes its files, which makes it read-only."""
        return bool(self.source or self.volume.projected or self.volume.downward_api)

    def covers(self, path: str) -> bool:
        return f"{path}/".startswith(f"{self.path.rstrip('/')}/")

    def mode_of(self, path: str) -> int | None:
        """The permissions of a file from a ConfigMap or Secret. None for other volumes."""
        source = self.volume.config_map or self.volume.secret
        if source is None:
            return None
        name = self.spec.sub_path or posixpath.relpath(path, self.path)
        return next((item.mode for item in source.items if item.path == name and item.mode), source.default_mode)

    def __str__(self) -> str:
        if self.source:
            return " ".join(self.source)
        if self.volume.host_path:
            return f"hostPath {self.volume.host_path.path}"
        return f"the volume of claim {self.claim}" if self.claim else f"volume {self.volume.name}"


def mounts_of(pod: Pod, container: Container) -> list[Mount]:
    volumes = {volume.name: volume for volume in pod.spec.volumes}
    return [Mount(mount, volumes[mount.name], pod.name) for mount in container.volume_mounts if mount.name in volumes]


class Setting(NamedTuple):
    """A value that a program gets. `title` names it in a sentence, without the value."""

    title: str
    value: str
    field: Field

    @property
    def name(self) -> str:
        """The name of its variable or key. Empty for an argument."""
        return mentions.name_of(self.field.path)

    @property
    def is_secret(self) -> bool:
        return self.field.kind == "Secret"


@dataclass(frozen=True)
class Failure:
    """One error `line` of a container. `exit_code` is None while the program runs."""

    view: View
    pod: Pod
    container: Container
    line: str
    exit_code: int | None = None

    def __str__(self) -> str:
        return f"{'' if self.container in self.pod.spec.containers else 'init '}container {self.container.name}"

    @property
    def workload(self) -> str:
        """The object to edit, such as "deployment/web"."""
        return pods.workload_of(self.view, self.pod)

    def because(self, cause: Cause, remedy: Remedy, *fields: Field | str) -> Explanation:
        """State a cause. A text as the remedy is a change to the workload, and a text as a field is the container's."""
        own = (Field.of(self.pod, self.container, field) if isinstance(field, str) else field for field in fields)
        return wrong("", cause, Fix(remedy, self.workload) if isinstance(remedy, str) else remedy, *own)

    def says(self, *phrases: str) -> bool:
        """Whether the error has any of these lower-case phrases, outside its paths and names."""
        words = prose(self.line).lower()
        return any(phrase in words for phrase in phrases)

    # --- its user ---

    @property
    def uid(self) -> int | None:
        """The user that the pod sets. None leaves it to the image."""
        own = self.container.security_context
        shared = self.pod.spec.security_context
        if own and own.run_as_user is not None:
            return own.run_as_user
        return shared.run_as_user if shared else None

    @property
    def user_fields(self) -> list[Field]:
        return [Field.of(self.pod, self.container, "securityContext.runAsUser"), Field("securityContext.runAsUser")]

    # --- its files ---

    @cached_property
    def paths(self) -> list[str]:
        """The absolute paths in the error, without that of the program that speaks."""
        speaker = _SPEAKER.match(self.line)
        paths = _PATH.findall(self.line[speaker.end() :] if speaker else "") or _PATH.findall(self.line)
        return [posixpath.normpath(path.rstrip(".")) for path in paths]

    @property
    def path(self) -> str:
        """The file that the error is about, or ""."""
        return self.paths[-1] if self.paths else ""

    @cached_property
    def mounts(self) -> list[Mount]:
        return mounts_of(self.pod, self.container)

    def mount_at(self, path: str) -> Mount | None:
        """The volume that a path is in."""
        return max(
            (mount for mount in self.mounts if mount.covers(path)), key=lambda mount: len(mount.path), default=None
        )

    def fields_of(self, mount: Mount) -> list[Field]:
        own = [key for key in self.container.volume_mounts if key.name == mount.spec.name]
        index = mount.spec.name if len(own) == 1 else self.container.volume_mounts.index(mount.spec)
        return [Field.of(self.pod, self.container, f"volumeMounts[{index}]"), Field(f"volumes[{mount.volume.name}]")]

    def files_in(self, volume: Volume) -> list[str] | None:
        """The files of a ConfigMap or Secret volume. None for other volumes, and if the caller may not read the source."""
        source = volume.config_map or volume.secret
        reference = configuration.mounted_file(volume, "")
        if source is None or reference is None:
            return None
        if source.items:
            return [item.path for item in source.items]
        document = self.view.get(reference.kind, self.pod.namespace, reference.name)
        if document is None:
            return [] if self.view.is_missing(reference.kind, self.pod.namespace, reference.name) else None
        return sorted(configuration.entries(document))

    # --- its values ---

    @cached_property
    def settings(self) -> list[Setting]:
        return list(settings_of(self.view, self.pod, self.container))

    def setting_with(self, text: str) -> Setting | None:
        """The setting that contains a text as a whole word. A variable is preferred to a script that uses it."""
        pattern = re.compile(rf"(?<![\w.-]){re.escape(text)}(?![\w-])")
        matches = (setting for setting in self.settings if pattern.search(setting.value))
        return min(matches, key=lambda setting: len(setting.value), default=None)


def settings_of(view: View, pod: Pod, container: Container) -> Iterator[Setting]:
    """Yield a container's arguments, its variables, and the keys of its ConfigMaps and Secrets."""
    for field, value in graph.limited(mentions.inputs(view, pod, container.name)):
        if not graph.is_program_input(field.path):
            continue
        name = mentions.name_of(field.path)
        if field.kind:
            title = f"key {name} of {field.kind} {field.name}"
        else:
            title = f"variable {name}" if name else "its command" if ".command[" in field.path else "its args"
        yield Setting(title, str(value), field)
