"""Decides from the nodes' answers which of Docker's volumes are copied, and why a project cannot start. Pure.

A container on a Docker volume always stops the copy, because its later writes would be missing. A directory in place
stays the same directory, so there it matters who the container is:

| The container that can write to the directory | Running | Stopped, but Docker restarts it |
|---|---|---|
| is of this project, by its name or its directory, or has the image of a service that writes there | refused | refused |
| is of another Compose project, and the directory is outside this project | shares it, as before | shares it |
| is any other | refused, at the claim's first use | shares it |

Only the first row covers a mount of a directory further up, such as a backup program's `/srv`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from steersman_cli.compose.conversion.origins import InPlace, NamedVolume
from steersman_cli.compose.intake._needs import Need, Needs
from steersman_common.images import reference
from steersman_common.text.shell import shell_command
from steersman_common.volumes.hostdata import Copy, Directory, Findings, NodeFacts, Survey, VolumeFacts, Writer


@dataclass(slots=True)
class Verdict:
    """What to do.

    Attributes:
        problems: why `up` must not continue.
        notes: what the user is told if it does.
        holders: by claim, the nodes whose Docker has its files. The claim's placement must decide between several.
        missing: the directories to create.
    """

    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    holders: dict[str, list[str]] = field(default_factory=dict)
    missing: list[Directory] = field(default_factory=list)


def survey_for(needs: Needs) -> Survey | None:
    """Return the question for the nodes, if there is one."""
    origins = [need.origin for need in needs.claims]
    volumes = tuple(origin.name for origin in origins if isinstance(origin, NamedVolume))
    directories = tuple(Directory(origin.node, origin.path) for origin in origins if isinstance(origin, InPlace))
    if needs.site.is_lab or not (volumes or directories or needs.new_services):
        return None
    return Survey(needs.namespace, needs.project, volumes, directories, needs.new_services)


def decide(needs: Needs, findings: Findings, live_copies: Collection[Copy]) -> Verdict:
    """`live_copies` are those of other namespaces whose claims still exist."""
    judge = _Judge(needs, findings, live_copies)
    if not findings.is_administrator:
        judge.limited_user()
        return judge.verdict
    judge.silent_nodes()
    for need in needs.claims:
        match need.origin:
            case NamedVolume(name) if need.is_new:
                judge.new_volume(need, name)
            case NamedVolume(name):
                judge.copied_volume(need, name)
            case InPlace() as origin:
                judge.directory(need, origin)
    judge.anonymous_volumes()
    judge.verdict.problems = list(dict.fromkeys(judge.verdict.problems))
    return judge.verdict


class _Judge:
    def __init__(self, needs: Needs, findings: Findings, live_copies: Collection[Copy]) -> None:
        self.verdict = Verdict()
        self._needs = needs
        self._findings = findings
        self._live_copies = live_copies
        self._refuse = self.verdict.problems.append
        new = [need.origin for need in needs.claims if need.is_new]
        self._new_volumes = [origin.name for origin in new if isinstance(origin, NamedVolume)]
        self._new_directories = [origin for origin in new if isinstance(origin, InPlace)]

    def limited_user(self) -> None:
        findings, remedy = self._findings, "Ask an administrator to run the first `up`"
        subjects = [f"the volume {name}" for name in findings.withheld_volumes if name in self._new_volumes]
        subjects += [f"the service {name}" for name in findings.withheld_services]
        for subject in subjects:
            self._refuse(f"{subject} has data in a node's Docker, which only an administrator may copy. {remedy}")
        for origin in self._new_directories:
            self._refuse(f"only an administrator may use the directory {origin.path} of {origin.node}. {remedy}")
        for need in self._needs.claims:
            if need.is_unfinished:
                self._refuse(f"the claim {need.claim} still waits for its files. {remedy} again")
        if findings.is_incomplete and (self._new_volumes or self._needs.new_services):
            self._refuse(f"a node cannot be asked whether its Docker has data of this project. {remedy}")

    def silent_nodes(self) -> None:
        here = self._findings.nodes.get(self._needs.site.node or "", NodeFacts())
        on_this_node = [name for name, volume in here.volumes.items() if volume.has_files]
        undecided = [name for name in self._new_volumes if name not in on_this_node]
        # The Docker containers of a project whose volumes are here are not elsewhere.
        is_open = bool(undecided or (self._needs.new_services and not on_this_node))
        for node, silence in self._findings.silent.items():
            paths = [origin.path for origin in self._new_directories if origin.node == node]
            if paths:
                subject = f"whether a container uses {', '.join(paths)}"
            elif is_open and silence.may_have_data:
                subject = "whether its Docker has data of this project"
            else:
                continue
            remedy = "Repeat `up` when the node answers, or remove it if it is gone for good"
            if silence.is_old:
                remedy = "Upgrade the cluster first"
            self._refuse(f"{node} cannot be asked {subject}: {silence.reason}. {remedy}")

    def new_volume(self, need: Need, name: str) -> None:
        findings, namespace = self._findings, self._needs.namespace
        having = {node: facts.volumes[name] for node, facts in findings.nodes.items() if name in facts.volumes}
        nodes = [node for node, volume in having.items() if volume.has_files] or list(having)
        # The copy of an earlier `up` shows which node's volume is this project's.
        nodes = [node for node in nodes if findings.copy_of(node, name, namespace)] or nodes
        if self._needs.site.node in nodes:
            nodes = [self._needs.site.node]
        for node in nodes:
            subject = f"Docker's volume {name} on {node}"
            self._refuse_writers(subject, [writer for writer in having[node].writers if not writer.is_above])
        if not need.is_unfinished and any(findings.is_used_up(node, name, namespace) for node in nodes):
            self._note_used_up(nodes[0], name)
            return
        nodes = [node for node in nodes if self._can_copy(node, name, having[node])]
        if nodes and not any(having[node].has_files for node in nodes):
            nodes = nodes[:1]  # only the owner and the mode of an empty directory are copied
        if nodes:
            self.verdict.holders[need.claim] = nodes
        elif need.is_unfinished and not having and not findings.silent:
            self._refuse(unfinished_problem(need, f"Docker's volume {name}", namespace))

    def _can_copy(self, node: str, name: str, volume: VolumeFacts) -> bool:
        if volume.obstacle is not None:
            if volume.has_files:
                self._refuse(f"Docker's volume {name} on {node} cannot be copied: {volume.obstacle}")
            return False
        for copy in self._live_copies:
            if (copy.node, copy.volume) == (node, name):
                self._refuse(
                    f"Docker's volume {name} has become the claim {copy.claim} in the namespace {copy.namespace}, and "
                    f"namespaces cannot share a claim. Run this project there with `-n {copy.namespace}`, or get a "
                    f"separate copy after `{_forget_command(copy)}`"
                )
                return False
        return True

    def _note_used_up(self, node: str, name: str) -> None:
        if copy := self._findings.copy_of(node, name, self._needs.namespace):
            self.verdict.notes.append(
                f"Docker's volume {name} on {node} was copied once, and is not copied again. To get its files "
                f"back, run `{_forget_command(copy)}` before an `up` that creates the claim"
            )

    def copied_volume(self, need: Need, name: str) -> None:
        """Refuse to start on a claim that Docker's volume has overtaken."""
        namespace = self._needs.namespace
        for node, facts in self._findings.nodes.items():
            volume, copy = facts.volumes.get(name), self._findings.copy_of(node, name, namespace)
            if volume is None or copy is None or volume.obstacle is not None:
                continue
            subject = f"Docker's volume {name} on {node}"
            self._refuse_writers(subject, [writer for writer in volume.writers if self._is_twin(writer, need)])
            if volume.has_files and not copy.is_current(volume):
                delete = shell_command("steer delete pvc {}", need.claim, namespace=namespace)
                self._refuse(
                    f"{subject} has changed since it was copied to the claim {need.claim}. To continue with Docker's "
                    f"files, run `down` and `{delete}`. To continue with the claim's, run `{_forget_command(copy)}`"
                )

    def directory(self, need: Need, origin: InPlace) -> None:
        node = self._findings.nodes.get(origin.node)
        facts = node.directories.get(origin.path) if node is not None else None
        if facts is None:
            return
        subject = f"{origin.path} on {origin.node}"
        if need.is_new and facts.obstacle is not None:
            self._refuse(f"{subject} cannot be mounted: {facts.obstacle}")
        elif need.is_new and not facts.exists:
            if origin.create:
                self.verdict.missing.append(Directory(origin.node, origin.path))
            else:
                self._refuse(f"{subject} does not exist: create it, or set `create_host_path: true`")
        if need.images is not None:
            self._refuse_writers(subject, [writer for writer in facts.writers if self._conflicts(writer, need, origin)])

    def _conflicts(self, writer: Writer, need: Need, origin: InPlace) -> bool:
        if self._is_twin(writer, need):
            return True
        if not need.is_new or writer.is_above or not writer.is_running:
            return False
        return writer.project is None or PurePosixPath(origin.path).is_relative_to(self._needs.directory)

    def _is_twin(self, writer: Writer, need: Need) -> bool:
        """Whether a container is the one that a service takes over from."""
        needs = self._needs
        if writer.project == needs.project or writer.project_directory == str(needs.directory):
            return True
        if writer.image is None or writer.is_above:
            return False
        return _repository(writer.image) in map(_repository, need.images or ())

    def _refuse_writers(self, subject: str, writers: Iterable[Writer]) -> None:
        for writer in writers:
            if writer.name is None:
                self._refuse(f"the process {writer.process} runs in a container that mounts {subject}: stop it first")
                continue
            commands = [shell_command("docker stop {}", writer.name)] if writer.is_running else []
            if writer.restarts_after_stop or not writer.is_running:
                commands.insert(0, shell_command("docker update --restart=no {}", writer.name))
            state = "still runs" if writer.is_running else "is stopped, but the next boot would start it again"
            self._refuse(f"Docker's container {writer.name} {state} on {subject}. Run `{' && '.join(commands)}`")

    def anonymous_volumes(self) -> None:
        named = {need.origin.name for need in self._needs.claims if isinstance(need.origin, NamedVolume)}
        for node, facts in self._findings.nodes.items():
            for volume in facts.anonymous:
                if volume.name not in named:
                    self._refuse(
                        f"Docker's container {volume.container} on {node} has files in an anonymous volume at "
                        f"{volume.target}. To bring them along, mount `NAME:{volume.target}` in the service "
                        f"{volume.service}, and add `NAME: {{name: {volume.name}}}` to the file's `volumes`. If they "
                        f"are not needed, run `{shell_command('docker rm --force {}', volume.container)}`"
                    )


def unfinished_problem(need: Need, source: str, namespace: str) -> str:
    delete = shell_command("steer delete pvc {}", need.claim, namespace=namespace)
    return (
        f"an interrupted `up` was copying {source} to the claim {need.claim}, and those files are no longer there. "
        f"Bring them back, or start without them after `{delete}`"
    )


def _forget_command(copy: Copy) -> str:
    return shell_command("steer annotate node {} {}-", copy.node, copy.annotation)


def _repository(image: str) -> str:
    try:
        return reference.parse(image).repository
    except reference.ImageNameError:
        return image
