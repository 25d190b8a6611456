"""Reads the end of a container's log, and checks the error in it against the pod's spec and the cluster.

A log line alone is only quoted. It becomes a cause when an object confirms it.
"""

from __future__ import annotations

import re
import stat
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from control.insight.why import configuration, permissions
from control.insight.why.explanation import listed
from control.insight.why.fixes import Advice, Fix, Remedy
from control.insight.why.view import View
from steersman.types import Pod, Service
from steersman.types.core import Container, Volume, VolumeMount

MAX_QUOTE_LENGTH: Final = 160  # characters
MAX_LINE_LENGTH: Final = 2048  # characters of a line that are examined
RECENT_LINES: Final = 8  # only the last lines are searched, because the program survived any earlier error
_ERROR: Final = re.compile(
    r"error|exception|fatal|panic|emerg|fail|denied|refused|forbidden|invalid|unable|cannot|can't|could ?n[o']t|"
    r"not (?:found|set|permitted|exist)|no such|missing|required|unknown|unrecognized|timed? ?out|read-only|in use|"
    r"bad address|no space|not known|ENOTFOUND|too many|is a directory",
    re.IGNORECASE,
)
_STACK_FRAME: Final = re.compile(r"\s+(?:at |File |from |/)|\s*(?:goroutine |Traceback )")
_COLOUR: Final = re.compile(r"\x1b\[[0-9;]*m")
_PATH: Final = re.compile(r"(?<![\w/:.])/[\w./-]{0,512}\w")


class Failure(NamedTuple):
    """A container and the error that it logged. `workload` defines the container, such as "deployment/web"."""

    view: View
    pod: Pod
    container: Container
    workload: str
    line: str

    def fix(self, text: str, **fields: Any) -> Fix:
        """Set fields of the pod's spec."""
        return Fix(text, self.workload, fields, self.pod)


class Clue(NamedTuple):
    """A confirmed cause, and its remedy."""

    cause: str
    remedy: Remedy


def error_line(lines: Sequence[str]) -> str:
    """The last line that reports an error, or "".

    >>> error_line(["Error: no such table", "    at Object.fail (db.js:1)", "bye"])
    'Error: no such table'
    """
    plain = (_COLOUR.sub("", _shortened(line)) for line in reversed(lines))
    recent = [line.strip() for line in plain if line.strip() and not _STACK_FRAME.match(line)][:RECENT_LINES]
    return next(filter(_ERROR.search, recent), "")


def _shortened(line: str) -> str:
    """Keep both ends of a long line, because an error's cause often comes last."""
    half = MAX_LINE_LENGTH // 2
    return line if len(line) <= MAX_LINE_LENGTH else f"{line[:half]} … {line[-half:]}"


def quoted(line: str) -> str:
    """A log line, short enough for a sentence."""
    return f'"{line}"' if len(line) <= MAX_QUOTE_LENGTH else f'"{line[:MAX_QUOTE_LENGTH]}…"'


Rule = Callable[[Failure], Clue | None]
_RULES: Final[list[tuple[str, Rule]]] = []


def _rule(pattern: str) -> Callable[[Rule], Rule]:
    """Register a rule for the log lines that match a pattern, ignoring case. Earlier rules take precedence."""

    def declare(rule: Rule) -> Rule:
        _RULES.append((pattern, rule))
        return rule

    return declare


def explain(failure: Failure) -> Clue | None:
    """The first cause that fits the logged error."""
    clues = (rule(failure) for pattern, rule in _RULES if re.search(pattern, failure.line, re.IGNORECASE))
    return next(filter(None, clues), None)


def mount_of(pod: Pod, container: Container, path: str) -> tuple[VolumeMount, Volume] | None:
    """The volume that holds a path of a container."""
    mounts = [mount for mount in container.volume_mounts if f"{path}/".startswith(f"{mount.mount_path.rstrip('/')}/")]
    mount = max(mounts, key=lambda mount: len(mount.mount_path), default=None)
    volume = next((volume for volume in pod.spec.volumes if mount is not None and volume.name == mount.name), None)
    return (mount, volume) if mount is not None and volume is not None else None


def _path(line: str) -> str:
    """The last absolute path in a line. The first is often the program's."""
    return str((_PATH.findall(line) or [""])[-1])


@_rule(r"read.only file ?system")
def _read_only(failure: Failure) -> Clue | None:
    path, context = _path(failure.line), failure.container.security_context
    if mounted := mount_of(failure.pod, failure.container, path):
        mount, volume = mounted
        if volume.config_map or volume.secret or volume.projected or volume.downward_api:
            return Clue(
                f"{mount.mount_path} is read-only, like every ConfigMap, Secret and projected volume",
                "copy the files to an emptyDir in an init container, and change them there",
            )
        if mount.read_only:
            return Clue(f"{mount.mount_path} is mounted with readOnly", Fix("change the mount", failure.workload))
    elif context is not None and context.read_only_root_filesystem:
        return Clue(
            "it has readOnlyRootFilesystem",
            Fix(f"change its volumes so that {path or 'that path'} is in an emptyDir", failure.workload),
        )
    return None


def hidden_file(view: View, pod: Pod, container: Container, workload: str, path: str) -> Clue | None:
    """Why a path is missing, if it is in a ConfigMap or Secret volume that has no such file."""
    mount, volume = mount_of(pod, container, path) or (None, None)
    if mount is None or volume is None or (path == mount.mount_path and not mount.sub_path):
        return None
    use = configuration.mounted_file(volume, mount.sub_path or path.removeprefix(mount.mount_path).strip("/"))
    document = view.get(use.kind, pod.namespace, use.name) if use is not None else None
    if use is None or document is None or use.key in (keys := configuration.entries(document)):
        return None
    if mount.sub_path:
        return Clue(
            f"the subPath {mount.sub_path} is not a key of {use.kind} {use.name} (it has {listed(sorted(keys))}), so "
            f"{mount.mount_path} is an empty directory",
            Fix("change the subPath", workload),
        )
    return Clue(
        f"{use.kind} {use.name} is mounted at {mount.mount_path}, hides the image's files there, and has only "
        f"{listed(sorted(keys))}",
        Fix("add the key, or mount single files with subPath", workload),
    )


def _script_problem(failure: Failure) -> Clue | None:
    """Why a script from a ConfigMap is "not found" although it is there."""
    view, pod, path = failure.view, failure.pod, _path(failure.line)
    mount, volume = mount_of(pod, failure.container, path) or (None, None)
    if mount is None or volume is None:
        return None
    use = configuration.mounted_file(volume, mount.sub_path or path.removeprefix(mount.mount_path).strip("/"))
    document = view.get(use.kind, pod.namespace, use.name) if use is not None and use.kind == "ConfigMap" else None
    if use is None or document is None:
        return None
    first_line = configuration.entries(document).get(use.key, "").partition("\n")[0]
    if not first_line.startswith("#!"):
        return None
    if first_line.endswith("\r"):
        return _value_trap(failure)
    return Clue(f"the image does not have the interpreter of {path} ({first_line})", "use an interpreter of the image")


@_rule(r"no such file|not found|ENOENT|is a directory|EISDIR")
def _missing_file(failure: Failure) -> Clue | None:
    # The container runtime logged this line.
    if failure.line.startswith("exec /") and (clue := _script_problem(failure)):
        return clue
    files = [mount.mount_path for mount in failure.container.volume_mounts if mount.sub_path]
    unnamed = files if "is a directory" in failure.line.lower() else []  # this error often lacks the path
    paths = _PATH.findall(failure.line)[-1:] or unnamed
    clues = (hidden_file(failure.view, failure.pod, failure.container, failure.workload, path) for path in paths)
    return next(filter(None, clues), None)


@_rule(r"permission denied|EACCES")
def _permission(failure: Failure) -> Clue | None:
    """Detect a volume that belongs to root, in a container that runs as another user."""
    container_context, pod_context = failure.container.security_context, failure.pod.spec.security_context
    user = next(
        (
            context.run_as_user
            for context in (container_context, pod_context)
            if context and context.run_as_user is not None
        ),
        0,
    )
    mounted = mount_of(failure.pod, failure.container, _path(failure.line))
    if not user or mounted is None:
        return None
    volume = mounted[1]
    files = volume.secret or volume.config_map
    if (pod_context is not None and pod_context.fs_group is not None) or volume.host_path is not None:
        return None
    if files is not None and files.default_mode & stat.S_IROTH:
        return None
    mode = f", and volume {volume.name} has the defaultMode {files.default_mode:04o}" if files is not None else ""
    return Clue(
        f"it runs as user {user} without an fsGroup{mode}",
        failure.fix(f"set the pod's securityContext.fsGroup to {user}", securityContext={"fsGroup": user}),
    )


@_rule("refused")
def _localhost(failure: Failure) -> Clue | None:
    pod = failure.pod
    if pod.spec.host_network or len(pod.spec.containers) > 1 or pod.spec.init_containers:
        return None
    if not (re.search(r"127\.0\.0\.1|localhost|::1\b", failure.line)):
        return None
    return Clue("localhost is the pod itself, which has no other container", "connect to the name of a Service instead")


@_rule(r"invalid|pars|int\b|integer|number|colons")
def _service_link(failure: Failure) -> Clue | None:
    """Detect a Service's NAME_PORT variable that the program mistook for its own port setting."""
    address = re.search(r"tcp://([\d.]+):", failure.line)
    if address is None or not failure.pod.spec.enable_service_links:
        return None
    for service in failure.view.list(Service, failure.pod.namespace):
        if service.spec.cluster_ip == address[1]:
            variable = f"{service.name.upper().replace('-', '_')}_PORT"
            return Clue(
                f"Service {service.name} sets the variable {variable} to that URL",
                failure.fix("set enableServiceLinks to false", enableServiceLinks=False),
            )
    return None


@_rule(r"bad address|resolv|no such host|not known|ENOTFOUND|unknown ?host")
def _host_resolver(failure: Failure) -> Clue | None:
    spec = failure.pod.spec
    if not (spec.dns_policy == "Default" or (spec.host_network and spec.dns_policy == "ClusterFirst")):
        return None
    words = set(re.findall(r"[a-z0-9-]+", failure.line))
    if "svc" not in words and not any(
        service.name in words for service in failure.view.list(Service, failure.pod.namespace)
    ):
        return None
    setting, policy = (
        ("hostNetwork", "ClusterFirstWithHostNet") if spec.host_network else ("dnsPolicy: Default", "ClusterFirst")
    )
    return Clue(
        f"with {setting}, it uses the node's DNS servers, which do not know Services",
        failure.fix(f"set dnsPolicy to {policy}", dnsPolicy=policy),
    )


@_rule("cannot")
def _forbidden(failure: Failure) -> Clue | None:
    denial = permissions.DENIAL.search(failure.line.replace('\\"', '"'))  # structured logs escape the quotes
    if denial is None:
        return None
    cause, remedy = permissions.reason(failure.view, denial)
    # A pod can log anything, so its word is not enough for a command that grants more than its team has.
    namespace = failure.pod.namespace
    if isinstance(remedy, Advice) and not (
        remedy.namespace == namespace
        and denial["user"].startswith(f"system:serviceaccount:{namespace}:")
        and permissions.is_modest(failure.view, denial)
    ):
        return Clue(cause, f"if the pod should have this access, {remedy.text}")
    return Clue(cause, remedy)


@_rule(r"kubernetes\.io/serviceaccount|KUBERNETES_MASTER|service token file does not exist")
def _no_token(failure: Failure) -> Clue | None:
    spec = failure.pod.spec
    account = failure.view.get("ServiceAccount", failure.pod.namespace, spec.service_account_name) or {}
    if spec.automount_service_account_token is False:
        place = "the pod"
    elif spec.automount_service_account_token is None and account.get("automountServiceAccountToken") is False:
        place = f"service account {spec.service_account_name}"
    else:
        return None
    fix = failure.fix("set automountServiceAccountToken to true in the pod", automountServiceAccountToken=True)
    return Clue(f"automountServiceAccountToken is false in {place}", fix)


@_rule("")  # matches every line, because each `ValueTrap` has its own pattern
def _value_trap(failure: Failure) -> Clue | None:
    mistakes = configuration.mistakes(failure.view, failure.pod, failure.container, failure.line)
    return next((Clue(*mistake) for mistake in mistakes), None)
