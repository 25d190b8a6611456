"""Rewrites the instructions that a builder lacks into older ones that give the same image.

An instruction that cannot be rewritten is refused before the build starts, with its line and a remedy. All other lines
stay as they are, at their line numbers.

These differences from a current Docker remain with buildah and Podman:

- `RUN --network=none` can reach the network, and `HEALTHCHECK --start-interval` may be dropped. Both give a warning.
- `COPY --link` may be an ordinary `COPY`, and `# syntax=` is ignored.
- Here-documents in `RUN`, and secrets with `env=`, need a POSIX shell in the image.
"""

from __future__ import annotations

import hashlib
import json
import posixpath
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import unquote, urlsplit

from steersman_cli.images.dockerfile import features, files
from steersman_cli.images.dockerfile.features import Feature, Tool
from steersman_cli.images.dockerfile.parser import Instruction, Stage, mount_fields
from steersman_cli.images.dockerfile.variables import Evaluator, expand
from steersman_cli.images.ignore import Patterns
from steersman_common.images.platforms import Platform

GENERATED_CONTEXT = "steersman-generated"


class InstructionError(ValueError):
    """An instruction cannot be built. The message starts with its line."""


@dataclass(frozen=True, slots=True)
class Rewriter:
    """Rewrites one Dockerfile for one builder. `generated` is the directory of GENERATED_CONTEXT."""

    tool: Tool
    evaluator: Evaluator
    context: files.Context
    generated: Path
    warn: Callable[[str], None]

    def lines(self, used: Sequence[Stage]) -> list[str]:
        """The new Dockerfile. Raises InstructionError."""
        lines = list(self.evaluator.dockerfile.lines)
        for stage in self.evaluator.dockerfile.stages:
            for instruction in (stage.start, *stage.instructions):
                missing = {feature for feature in features.used_by(instruction) if not self.tool.has(feature)}
                respelled = self._with_stage_names(instruction)
                cache_key = ""
                if instruction is stage.start and self._needs_platform(stage):
                    platform = self.evaluator.platform(stage)
                    respelled = replace(instruction, flags=(f"--platform={platform}",))
                    if platform != Platform.local():
                        cache_key = f"\nARG STEERSMAN_{'_'.join(filter(None, platform))}=1"
                if not missing and respelled == instruction and not cache_key:
                    continue
                try:
                    needed = stage in used or instruction is stage.start
                    text = _Step(self, stage, respelled, missing).rewritten() if needed else ""
                except (OSError, ValueError) as error:
                    raise InstructionError(f"line {instruction.lines.start + 1}: {error}") from None
                span = instruction.lines
                lines[span.start : span.stop] = [text + cache_key, *[""] * (len(span) - 1)]
        if not self.tool.has(Feature.MOUNT_FROM):
            self._end_mounted_stages(lines, used)
        return lines

    def _end_mounted_stages(self, lines: list[str], used: Sequence[Stage]) -> None:
        """Add a step without effect. Buildah 1.28 mounts a stage as it was before its last step, if that was cached."""
        mounted = [self.evaluator.stage_named(source) for stage in used for source in self.evaluator.mounted(stage)]
        for stage in used:
            if stage in mounted:
                last = (stage.start, *stage.instructions)[-1]
                lines[last.lines.stop - 1] += "\nARG STEERSMAN_MOUNTED=1"

    def _needs_platform(self, stage: Stage) -> bool:
        """Whether a FROM must state its platform, and add it to the cache key.

        Buildah keeps the platform of the previous FROM, and its cache ignores the platform of an image.
        """
        if self.tool.engine == "docker":
            return False
        stages = self.evaluator.dockerfile.stages
        return any(self.evaluator.platform(other) != Platform.local() for other in stages[: stages.index(stage) + 1])

    def _with_stage_names(self, instruction: Instruction) -> Instruction:
        """Spell `--from=STAGE` as FROM does. Docker ignores the case of stage names, and buildah does not."""
        if self.tool.engine == "docker":
            return instruction
        stages = self.evaluator.dockerfile.stages
        spellings = {f"--from={stage.name}": f"--from={stage.start.text.split()[2]}" for stage in stages if stage.name}
        return replace(instruction, flags=tuple(spellings.get(flag.lower(), flag) for flag in instruction.flags))


class _Step:
    """One instruction that uses features which the builder lacks."""

    def __init__(self, rewriter: Rewriter, stage: Stage, instruction: Instruction, missing: set[Feature]) -> None:
        self._rewriter = rewriter
        self._stage = stage
        self._instruction = instruction
        self._missing = missing
        self._lookup = rewriter.evaluator.lookup(stage, instruction)
        self._name = f"line-{instruction.lines.start + 1}"

    def rewritten(self) -> str:
        """The instructions that replace it. Raises OSError, ValueError."""
        alternatives = {
            Feature.GIT: "clone the repository in a RUN instruction",
            Feature.UNPACK: "unpack the archive in a RUN instruction",
            Feature.SYMBOLIC_MODE: "write the mode in octal",
        }
        for feature in self._missing & alternatives.keys():
            raise self._refusal(feature, alternatives[feature])
        if Feature.PATTERN in self._missing:
            text = features.PATTERN.sub(self._evaluated, self._instruction.text)
            self._instruction, self._missing = replace(self._instruction, text=text), self._missing - {Feature.PATTERN}
        if not self._missing and not self._instruction.heredocs:
            return str(self._instruction)
        if self._instruction.keyword == "FROM":
            return self._from()
        if self._instruction.keyword == "RUN":
            return self._run()
        if self._instruction.keyword in ("COPY", "ADD"):
            return self._copy()
        if self._instruction.keyword == "HEALTHCHECK":
            self._warn(Feature.START_INTERVAL, "the image's health check has no start interval")
            return str(self._without("--start-interval"))
        raise self._refusal(
            next(iter(self._missing)), "write the instruction without it", f"in {self._instruction.keyword}"
        )

    def _evaluated(self, match: re.Match[str]) -> str:
        return re.sub(r"""[\\$"' ]""", r"\\\g<0>", expand(match[1], self._lookup)) if match[1] else match[0]

    def _refusal(self, feature: Feature, alternative: str, case: str = "") -> ValueError:
        tool, label = self._rewriter.tool, f"{feature.value.label} {case}".strip()
        return ValueError(f"{tool} does not support {label}: {alternative}, or install {tool.remedy(feature)}")

    def _warn(self, feature: Feature, effect: str) -> None:
        tool, line = self._rewriter.tool, self._instruction.lines.start + 1
        self._rewriter.warn(
            f"line {line}: {tool} does not support {feature.value.label}, so {effect}: if that matters, install "
            f"{tool.remedy(feature)}"
        )

    def _without(self, *names: str) -> Instruction:
        flags = tuple(flag for flag in self._instruction.flags if flag.partition("=")[0] not in names)
        return replace(self._instruction, flags=flags)

    def _from(self) -> str:
        evaluator = self._rewriter.evaluator
        flags = tuple(expand(flag, evaluator.global_value) for flag in self._instruction.flags)
        words = (evaluator.base(self._stage), *self._instruction.words[1:])
        if not words[0]:
            raise ValueError(f"the base image {self._instruction.words[0]} is empty: set it with --build-arg")
        return str(replace(self._instruction, flags=flags, text=" ".join(words)))

    def _run(self) -> str:
        instruction = self._without("--mount", *(["--network"] if Feature.NETWORK in self._missing else []))
        if Feature.NETWORK in self._missing and "none" in self._instruction.flag_values("--network"):
            self._warn(Feature.NETWORK, "this command can reach the network")
        mounts = [mount_fields(expand(value, self._lookup)) for value in self._instruction.flag_values("--mount")]
        before, exports = "", ""
        for number, mount in enumerate(mounts):
            if Feature.RELATIVE_MOUNT in self._missing and not mount.get("target", "/").startswith("/"):
                directory = self._rewriter.evaluator.working_directory(self._stage, self._instruction)
                mount["target"] = posixpath.normpath(posixpath.join(directory, mount["target"]))
            if Feature.MOUNT_FROM in self._missing and mount.get("type", "bind") == "bind" and mount.get("from"):
                before += f"ARG {mount_argument(mount['from'])}=uncached\n"
            if Feature.BIND_MOUNT in self._missing and mount.get("type", "bind") == "bind" and "from" not in mount:
                # An argument is part of the cache key of the RUN instructions that follow it.
                before += (
                    f"ARG STEERSMAN_MOUNT_{number}={self._rewriter.context.fingerprint(mount.get('source', '.'))}\n"
                )
                if Feature.WRITABLE_MOUNT in self._missing and features.is_writable(mount):
                    mount |= self._mounted_copy(mount.get("source", "."), f"{self._name}-{number}")
            elif Feature.WRITABLE_MOUNT in self._missing and "from" in mount and features.is_writable(mount):
                self._warn(Feature.WRITABLE_MOUNT, f"later instructions see the changes to {mount['from']}")
            if Feature.SECRET_VARIABLE in self._missing and "env" in mount:
                exports += self._export(mount)
        command = self._script(mounts) if instruction.heredocs else instruction.text
        flags = (*instruction.flags, *map(_mount_flag, mounts))
        return before + str(replace(instruction, flags=flags, text=exports + command))

    def _mounted_copy(self, source: str, name: str) -> dict[str, str]:
        """The fields that mount a copy of `source`, so that the command's changes are discarded."""
        context = self._rewriter.context
        context.copy([source], self._rewriter.generated / name, parents=False, excluded=Patterns(()))
        files_only = [match.name for match in context.matches(source) if (context.root / match).is_file()]
        return {"from": GENERATED_CONTEXT, "source": posixpath.join(name, *files_only)}

    def _export(self, mount: dict[str, str]) -> str:
        """Mount a secret as a file instead of a variable, and return the shell commands that export the variable."""
        name = mount.pop("env")
        if self._instruction.json_form is not None or not re.fullmatch(r"[A-Za-z_]\w*", name):
            raise self._refusal(Feature.SECRET_VARIABLE, "read the secret from its file", "without a shell")
        mount.setdefault("id", posixpath.basename(mount.get("target", name)))
        if "target" not in mount:  # the file must be readable for any USER, as the variable is
            mount |= {"target": f"/.steersman-secret-{name}", "mode": "0444"}
        path = mount["target"]  # `echo .` below keeps the shell from stripping the value's trailing newlines
        return f'if [ -e "{path}" ]; then {name}="$(cat "{path}"; echo .)"; export {name}="${{{name}%.}}"; fi; '

    def _script(self, mounts: list[dict[str, str]]) -> str:
        """A command on one line that runs the here-documents. A script with `#!` adds its file to `mounts`."""
        text, heredocs = self._instruction.text, self._instruction.heredocs
        if text != heredocs[0].marker:
            script = text + "".join(f"\n{heredoc.raw}{heredoc.name}" for heredoc in heredocs)
        elif (script := heredocs[0].content).startswith("#!"):
            # The hash in the name makes the script's content part of the cache key.
            name = f"script-{hashlib.sha256(script.encode(errors='surrogateescape')).hexdigest()[:16]}"
            files.write(self._rewriter.generated / name, script, 0o755)
            mounts.append({"type": "bind", "from": GENERATED_CONTEXT, "source": name, "target": f"/.steersman-{name}"})
            return f"/.steersman-{name}"
        # The stage's SHELL evaluates the script, so its options apply, and the image needs no other program.
        escaped = script.replace("\\", "\\\\").replace("\n", "\\n").replace("'", "\\0047")
        escaped = escaped.replace("<<", "<\\0074")  # newer buildahs find here-documents even in quotes
        return f"eval \"$(printf '%b' '{escaped}')\""

    def _copy(self) -> str:
        # Dropping --link changes only how layers are cached, unless the destination contains a symbolic link.
        if self._missing == {Feature.LINK} and not self._instruction.heredocs:
            return str(self._without("--link"))
        *sources, destination = self._instruction.words
        selecting = self._missing & {Feature.PARENTS, Feature.EXCLUDE}
        if selecting and not self._instruction.heredocs:
            return self._copy_selection(
                [expand(source, self._lookup) for source in sources], destination, selecting.pop()
            )
        if Feature.CHECKSUM in self._missing:
            url = " ".join(expand(source, self._lookup) for source in sources)
            name = posixpath.basename(unquote(urlsplit(url).path)).lstrip(".") or "download"
            checksum = expand(self._instruction.flag_values("--checksum")[-1], self._lookup)
            files.download(url, checksum, self._rewriter.generated / self._name / name)
            return self._copy_generated([f"{self._name}/{name}"], destination)
        return self._heredoc_files(sources, destination)

    def _heredoc_files(self, sources: list[str], destination: str) -> str:
        names = []
        for heredoc in self._instruction.heredocs:
            content = expand(heredoc.content, self._lookup, quotes=False) if heredoc.expands else heredoc.content
            names.append(f"{self._name}/{posixpath.basename(heredoc.name)}")
            files.write(self._rewriter.generated / names[-1], content, 0o644)
        marker_words = {word for heredoc in self._instruction.heredocs for word in heredoc.marker.split()}
        others = [source for source in sources if source not in marker_words]
        ordinary = f"{replace(self._without('--link'), text=' '.join((*others, destination)))}\n" if others else ""
        return ordinary + self._copy_generated(names, destination)

    def _copy_selection(self, sources: list[str], destination: str, feature: Feature) -> str:
        instruction = self._instruction
        parents = instruction.flag_values("--parents")[-1:] == ["true"]
        excluded = [expand(pattern, self._lookup) for pattern in instruction.flag_values("--exclude")]
        plain = self._without("--link", "--parents", "--exclude")
        if not parents and not excluded:
            return str(plain)
        if instruction.keyword == "ADD":
            raise self._refusal(feature, "use COPY", "in ADD")
        if instruction.flag_values("--from"):
            if excluded or re.search(r"[*?\[]", "".join(sources)):
                case = "together with --from" if excluded else "with wildcards and --from"
                raise self._refusal(feature, "select the files in a RUN instruction of that stage", case)
            pairs = [
                (source, posixpath.join(destination, source.rpartition("/./")[2].lstrip("/"))) for source in sources
            ]
            return "\n".join(str(replace(plain, text=json.dumps(pair))) for pair in pairs)
        context, directory = self._rewriter.context, self._rewriter.generated / self._name
        context.copy(sources, directory, parents=parents, excluded=Patterns(excluded))
        matches = [match for source in sources for match in context.matches(source)]
        if not parents and len(matches) == 1 and (context.root / matches[0]).is_file() and any(directory.iterdir()):
            # The destination may be a file name.
            return self._copy_generated([f"{self._name}/{matches[0].name}"], destination)
        return self._copy_generated([f"{self._name}/"], destination)

    def _copy_generated(self, names: list[str], destination: str) -> str:
        flags = self._without("--link", "--parents", "--exclude", "--checksum", "--from").flags
        return " ".join(("COPY", f"--from={GENERATED_CONTEXT}", *flags, json.dumps([*names, destination])))


def mount_argument(source: str) -> str:
    """The argument whose value identifies the content of a mounted stage or image. See `building/mounts.py`."""
    return f"STEERSMAN_FROM_{hashlib.sha256(source.encode(errors='surrogateescape')).hexdigest()[:8]}"


def _mount_flag(mount: dict[str, str]) -> str:
    valueless = ("ro", "readonly", "rw", "readwrite", "z", "Z", "U")
    fields = {"type": "bind", **mount}.items()
    text = ",".join(key if key in valueless and value == "true" else f"{key}={value}" for key, value in fields)
    return f'--mount="{text}"' if " " in text else f"--mount={text}"
