"""Compiles and installs seccomp filters with the system's libseccomp, which knows each architecture's call numbers."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterable
from typing import Final, NamedTuple

LIBRARY: Final = "libseccomp.so.2"
ALLOW: Final = 0x7FFF0000  # SCMP_ACT_ALLOW
PR_SET_SECCOMP: Final = 22
PR_SET_NO_NEW_PRIVS: Final = 38
_ERRNO: Final = 0x00050000  # SCMP_ACT_ERRNO
_MASKED_EQUAL: Final = 7  # SCMP_CMP_MASKED_EQ
_MODE_FILTER: Final = 2
_INSTRUCTION_BYTES: Final = 8


def fail_with(error_number: int) -> int:
    """The action that makes a system call fail with this errno."""
    return _ERRNO | error_number


class Argument(NamedTuple):
    """Matches if the bits `mask` of the argument at `position` equal `value`. The default mask suits a C int."""

    position: int
    value: int
    mask: int = 0xFFFFFFFF


class Rule(NamedTuple):
    """The action for a system call, or only for the calls that match `argument`."""

    call: str
    action: int
    argument: Argument | None = None


class _Comparison(ctypes.Structure):
    _fields_ = (("arg", ctypes.c_uint), ("op", ctypes.c_int), ("mask", ctypes.c_uint64), ("value", ctypes.c_uint64))


class _Program(ctypes.Structure):
    _fields_ = (("length", ctypes.c_ushort), ("instructions", ctypes.c_char_p))


def compile_filter(default: int, rules: Iterable[Rule]) -> bytes:
    """A BPF program for this architecture. It kills a thread that uses another architecture's calling convention.

    Calls that this architecture or this libseccomp lacks are skipped.

    Raises:
        OSError: libseccomp is missing or rejects a rule.
    """
    try:
        library = ctypes.CDLL(LIBRARY)
    except OSError:
        raise OSError(f"{LIBRARY} is missing: install the package libseccomp2 or libseccomp") from None
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(default)))
    try:
        for call, action, argument in rules:
            number = library.seccomp_syscall_resolve_name(call.encode())
            if number < 0:
                continue
            comparison = argument and ctypes.byref(
                _Comparison(argument.position, _MASKED_EQUAL, argument.mask, argument.value)
            )
            count = 1 if argument else 0
            _check(library.seccomp_rule_add_array(context, ctypes.c_uint32(action), number, count, comparison), call)
        reader, writer = os.pipe()  # holds 64 KiB, twice the longest program that the kernel accepts
        with os.fdopen(reader, "rb") as program:
            with os.fdopen(writer, "wb"):
                _check(library.seccomp_export_bpf(context, writer), "the filter")
            return program.read()
    finally:
        library.seccomp_release(context)


def _check(result: int, subject: str) -> None:
    if result < 0:
        raise OSError(f"libseccomp cannot compile {subject}: {os.strerror(-result)}")


def forbid_new_privileges() -> None:
    """Set no_new_privs, which an unprivileged process needs for seccomp and for Landlock. Raises OSError."""
    _prctl(PR_SET_NO_NEW_PRIVS, 1, 0)


def install(program: bytes) -> None:
    """Apply a compiled filter to this thread and its future children. Raises OSError.

    This uses prctl(2), because systemd's `@system-service` did not include seccomp(2) in Debian 12.
    """
    forbid_new_privileges()
    description = _Program(len(program) // _INSTRUCTION_BYTES, program)
    _prctl(PR_SET_SECCOMP, _MODE_FILTER, ctypes.addressof(description))


def _prctl(option: int, first: int, second: int) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0))) != 0:
        raise OSError(f"the kernel does not accept seccomp filters: {os.strerror(ctypes.get_errno())}")
