"""The sandboxed process that runs the functions of one policy file.

Its memory is limited. On Linux it cannot read the member's files, write files, start processes or use the network
(`steersman._policysandbox`). Members run only on Linux: elsewhere, this process runs the user's own files. A function's
output goes to standard error.

Frames (`steersman.frames`) hold JSON. The first request has `name`, `source` and `memory`, and the reply lists the file's
functions. Each later request names a function and its arguments, and the reply has a `result` or an `error`.
If the sandbox cannot be set up, the first answer is an `error` with `unconfined`, and the file is not run, unless the
first frame says that the file is `trusted`.
"""

from __future__ import annotations

import ctypes
import json
import os
import platform
import sys
import traceback
import types
from collections.abc import Callable
from contextlib import suppress
from typing import IO, Any, Final

from steersman import frames, policies

if sys.platform == "linux":
    from steersman import _policysandbox

NOBODY: Final = 65534
OPEN_FILES: Final = 32
CLONE_NEWNET: Final = 0x40000000
PR_SET_NO_NEW_PRIVS: Final = 38
COMMAND: Final = (sys.executable, "-I", "-m", "steersman.policyworker")
TRACEBACK_FRAMES: Final = 3  # shown in an error message


def main() -> None:
    """Serve standard input until it ends."""
    source = sys.stdin.buffer
    # Keep the real standard output for replies, and redirect the policy's own output to standard error.
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    start = read_frame(source)
    if start is None:
        return
    try:
        _confine(start["source"], start["memory"])
    except OSError as error:
        if not start.get("trusted"):
            message = f"policies cannot run on the host {platform.node()}, because it cannot sandbox them: {error}"
            write_frame(answers, {"error": message, "unconfined": True})
            return
    write_frame(answers, _result_or_error(lambda: _load(start["name"], start["source"])))
    while (question := read_frame(source)) is not None:
        write_frame(answers, _result_or_error(lambda question=question: _call_function(question)))  # type: ignore[misc]


def _result_or_error(work: Callable[[], Any]) -> dict[str, Any]:
    """Run `work`, and return its result, or its error with the line numbers in the policy file."""
    try:
        return {"result": work()}
    except MemoryError:
        return {"error": "it exceeded its memory limit"}
    except Exception as error:
        policy_frames = [
            frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename.startswith("policy ")
        ]
        location = ", ".join(f"line {frame.lineno} in {frame.name}" for frame in policy_frames[-TRACEBACK_FRAMES:])
        return {"error": f"{type(error).__name__}: {error}{f' ({location})' if location else ''}"}


def _load(name: str, text: str) -> list[dict[str, Any]]:
    module = types.ModuleType("policy")
    sys.modules["policy"] = module
    exec(compile(text, f"policy {name}", "exec"), module.__dict__)  # noqa: S102 - what this process is for
    return [function.described() for function, _ in policies.FUNCTIONS.values()]


def _call_function(question: dict[str, Any]) -> Any:
    function, call = policies.FUNCTIONS[question["function"]]
    match function.role:
        case "validate" | "mutate":
            subject = question["object"]
            answer = _call_admission_function(call, subject, policies.Request(**question["request"]))
            if function.role == "mutate":
                changed = answer if isinstance(answer, dict) else subject
                if not isinstance(changed.get("metadata"), dict):
                    raise TypeError("the changed object has no metadata: return the whole object, or None")
                return changed
            return None if answer is None else str(answer)
        case "controller":
            return [dict(document) for document in call(question["object"]) or ()]
        case "node_filter":
            return [[_text(call(pod, node)) for node in question["nodes"]] for pod in question["pods"]]
    return [
        [min(max(float(call(pod, node) or 0), 0.0), 100.0) for node in question["nodes"]] for pod in question["pods"]
    ]


def _call_admission_function(call: Callable[..., Any], subject: Any, request: policies.Request) -> Any:
    """Call a validating or mutating function. Its `request` parameter is optional."""
    code = getattr(call, "__code__", None)
    return call(subject) if code is not None and code.co_argcount == 1 else call(subject, request)


def _text(answer: Any) -> str:
    return "" if answer is None else str(answer)


def _confine(source: str, memory: int) -> None:
    """Set the resource limits and enter the sandbox. Raises OSError if the process is not sandboxed."""
    _leave_root()
    _limit_resources(memory)
    if sys.platform == "linux":
        _policysandbox.confine(source)
    else:
        raise OSError("the sandbox needs Linux")


def _limit_resources(memory: int) -> None:
    if sys.platform == "win32":
        return
    import resource  # noqa: PLC0415 - Windows lacks it

    for limit, value in (
        (resource.RLIMIT_CORE, 0),
        (resource.RLIMIT_FSIZE, 0),
        (resource.RLIMIT_NOFILE, OPEN_FILES),
        (resource.RLIMIT_DATA, memory),
        (resource.RLIMIT_NPROC, 0),
    ):
        with suppress(ValueError, OSError):  # the hard limit is already lower
            resource.setrlimit(limit, (value, value))


def _leave_root() -> None:
    """Try to drop root and leave the host's network, as a second line of defence.

    Failures are ignored: root in a container may lack the capabilities, and the sandbox still applies.
    """
    if sys.platform != "linux" or os.geteuid() != 0:
        return
    libc = ctypes.CDLL(None)
    libc.unshare(CLONE_NEWNET)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    with suppress(OSError):
        os.setgroups([])
        os.setgid(NOBODY)
        os.setuid(NOBODY)


def read_frame(stream: IO[bytes]) -> Any:
    """The next frame; None at the end."""
    try:
        return json.loads(frames.read_frame(stream))
    except EOFError:
        return None


def write_frame(stream: IO[bytes], value: Any) -> None:
    frames.write_frame(stream, json.dumps(value).encode())
    stream.flush()


if __name__ == "__main__":
    # As the module that policies import, not as another copy of it.
    main()
