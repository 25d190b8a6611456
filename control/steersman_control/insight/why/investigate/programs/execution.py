"""Explains why a program cannot be run. The runtime has refused it, or the exit code confirms what a shell says."""

from __future__ import annotations

import re
from typing import Final

from steersman.types import Node
from steersman_common.wellknown import ARCH_LABEL
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.explanation import NOT_STARTED, Explanation, Field
from steersman_control.insight.why.fixes import fix_container
from steersman_control.insight.why.investigate.programs import files
from steersman_control.insight.why.investigate.programs.failure import Failure

# The words of runc and crun before they run a program, of the two after the kernel refused it, and of shells.
_LOOKUP: Final = re.compile(r'exec: "(?P<runc>.{1,999}?)": |executable file `(?P<crun>[^`]{1,999})`')
_KERNEL: Final = re.compile(r"exec (?:/\S{1,255}: |user process caused|container process)")
_SHELL: Final = re.compile(r": (?P<program>[\w./+-]{1,255}): (?:command )?not found$")
NOT_EXECUTABLE: Final = 126  # a shell's exit code
NOT_FOUND: Final = 127  # a shell's exit code
COMMAND: Final = ("command", "args", "image")


def explain(failure: Failure) -> Explanation | None:
    code = failure.exit_code
    is_from_kernel = bool(code and _KERNEL.search(failure.line))  # the runtime logs these errors
    if not (is_from_kernel or code in (NOT_STARTED, NOT_EXECUTABLE, NOT_FOUND)):
        return None
    lookup = _LOOKUP.search(failure.line)
    program = (lookup["runc"] or lookup["crun"]) if lookup else failure.path or "its program"
    if failure.says("exec format error"):
        return _wrong_format(failure, program)
    if failure.says("bad interpreter", "required file") or (is_from_kernel and failure.says("no such file")):
        cause = Cause(
            "missing-interpreter",
            "{program} needs an interpreter or loader that the image lacks, or is a script with Windows line endings",
            program=program,
        )
        text = "convert a script's line endings to LF, install its interpreter, or link the program statically"
        return failure.because(cause, text, *COMMAND)
    if failure.says("permission denied") and (lookup or is_from_kernel or code == NOT_EXECUTABLE):
        return _not_executable(failure, program)
    if lookup and not failure.says("a directory"):
        return _not_found(failure, program)
    if code == NOT_FOUND and (shell := _SHELL.search(failure.line)):
        return _not_found(failure, shell["program"], by_shell=True)
    if code == NOT_STARTED and failure.says("runasnonroot", "runasuser breaks"):
        return _root_user(failure)
    if code == NOT_STARTED and failure.says("no command specified"):
        cause = Cause("no-command", "neither {container} nor its image has a command", container=failure)
        return failure.because(cause, "set the container's command", "image")
    return None


def _wrong_format(failure: Failure, program: str) -> Explanation:
    node = failure.view.get(Node, "", failure.pod.spec.node_name)
    architecture = node.metadata.labels.get(ARCH_LABEL) if node else None
    cause = Cause(
        "exec-format-error",
        "{program} is built for another architecture than {architecture}, or is a script without #!",
        program=program,
        architecture=architecture or "that of its node",
    )
    text = f"build the image for {architecture or 'the node'}, or start the script with #!/bin/sh"
    return failure.because(cause, text, *COMMAND)


def _root_user(failure: Failure) -> Explanation:
    setting = "securityContext.runAsNonRoot"
    fields: list[Field | str] = [setting, Field(setting), *failure.user_fields, "image"]
    user = failure.line.partition("non-numeric user (")[2].partition(")")[0]
    if user:
        cause = Cause(
            "run-as-non-root",
            "{container} has runAsNonRoot, which cannot be verified for the image's user {user}, because it is no number",
            container=failure,
            user=user,
        )
    else:
        cause = Cause(
            "run-as-non-root",
            "{container} has runAsNonRoot, but {conflict}",
            container=failure,
            conflict="runAsUser is 0" if failure.uid == 0 else "its image runs as root",
        )
    return failure.because(cause, "set securityContext.runAsUser to the number of a user other than root", *fields)


def _not_found(failure: Failure, program: str, *, by_shell: bool = False) -> Explanation | None:
    container = failure.container
    if " " in program:
        cause = Cause(
            "command-is-one-string",
            "the command of {container} is one string, which is taken as the name of a program",
            container=failure,
        )
        return failure.because(
            cause, "make each argument its own list item, or run the string with sh -c", *COMMAND[:2]
        )
    if program.startswith("-") and program in container.command[:1]:
        return _flag_as_program(failure, program)
    if program.startswith("-") and not (container.command or by_shell):
        cause = Cause(
            "args-replace-command",
            "the args of {container} replace the image's whole command, so {program} is taken as the program",
            container=failure,
            program=program,
        )
        return failure.because(cause, "put the program first in args, or set command", *COMMAND[1:])
    if failure.mount_at(program):
        return files.absent(failure, program)
    if "/" not in program and (path := next((variable for variable in container.env if variable.name == "PATH"), None)):
        cause = Cause(
            "path-overridden",
            "variable PATH replaces the image's search path, and {program} is not in {path}",
            program=program,
            path=path.value or "it",
        )
        return failure.because(cause, "list every directory in PATH, because $PATH is not expanded", "env[PATH].value")
    cause = Cause(
        "program-not-found",
        "{container} finds no program {program} in image {image}",
        container=failure,
        program=program,
        image=container.image,
    )
    if by_shell and "/" in program:
        cause = cause.wrapped("{cause}, or no interpreter for it")
    return failure.because(cause, "correct the command, or use an image that has this program", *COMMAND)


def _flag_as_program(failure: Failure, flag: str) -> Explanation:
    container = failure.container
    cause = Cause(
        "command-is-flag",
        "the command of {container} replaces the image's entrypoint, but starts with the flag {flag}",
        container=failure,
        flag=flag,
    )
    text = "move the items of command to args, or put the program first in command"
    if container.args:
        return failure.because(cause, text, *COMMAND[:2])
    text = "move the items of command to args, which are passed to the image's entrypoint"
    fix = fix_container(text, failure.workload, failure.pod, container, command=None, args=list(container.command))
    return failure.because(cause, fix, "command")


def _not_executable(failure: Failure, program: str) -> Explanation:
    mount = failure.mount_at(program)
    mode = mount.mode_of(program) if mount else None
    if mount is not None and mode is not None and not mode & 0o111:
        cause = Cause(
            "not-executable",
            "{program} is not executable, because the volume of {mount} has a defaultMode without that permission",
            program=program,
            mount=mount,
        )
        return failure.because(cause, "set the volume's defaultMode to 0755", *failure.fields_of(mount))
    cause = Cause("not-executable", "{program} is not executable for the container's user", program=program)
    text = "run chmod a+rx on the file where it is created, or start it through its interpreter"
    return failure.because(cause, text, "command", "image", *failure.user_fields)
