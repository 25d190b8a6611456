"""Runs nftables commands, through libnftables in this process."""

from __future__ import annotations

import ctypes
import json
import os
import socket
import struct
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from steersman_net.kernel.links import NetworkError

LIBRARY = "libnftables.so.1"
OUTPUT_JSON = 1 << 4
OUTPUT_TERSE = 1 << 11  # without the elements of named sets
OUTPUT_NUMERIC_PROTOCOLS = 1 << 7  # a host may have no /etc/protocols
OUTPUT_NUMERIC = 0b1111 << 7  # protocols, priorities, symbols, times


class NftError(NetworkError):
    """nftables refused a transaction; nothing of it was done."""


class Nftables:
    """libnftables, bound to the network namespace of the thread that makes it; use it in that thread only.

    Raises:
        NetworkError: the library is not installed.
    """

    def __init__(self) -> None:
        try:
            self._library = ctypes.CDLL(LIBRARY)
        except OSError as error:
            raise NetworkError(f"cannot load {LIBRARY} (install the package libnftables1): {error}") from error
        library = self._library
        library.nft_ctx_new.restype = ctypes.c_void_p
        library.nft_ctx_new.argtypes = [ctypes.c_uint32]
        for name in ("nft_ctx_get_output_buffer", "nft_ctx_get_error_buffer"):
            getattr(library, name).restype = ctypes.c_char_p
            getattr(library, name).argtypes = [ctypes.c_void_p]
        for name in ("nft_ctx_buffer_output", "nft_ctx_buffer_error", "nft_ctx_free"):
            getattr(library, name).argtypes = [ctypes.c_void_p]
        library.nft_run_cmd_from_buffer.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
        library.nft_ctx_output_set_flags.argtypes = [ctypes.c_void_p, ctypes.c_uint]
        library.nft_ctx_set_dry_run.argtypes = [ctypes.c_void_p, ctypes.c_bool]
        self._context = library.nft_ctx_new(0)
        if not self._context:
            raise NetworkError("libnftables failed to create a context")
        _hide_sockets_from_children()
        library.nft_ctx_buffer_output(self._context)
        library.nft_ctx_buffer_error(self._context)
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, NETLINK_NETFILTER)
        self._socket.settimeout(NETLINK_TIMEOUT_S)

    def close(self) -> None:
        """Free the library's context."""
        if self._context:
            self._library.nft_ctx_free(self._context)
            self._context = None
        self._socket.close()

    def run(self, commands: Iterable[str]) -> None:
        """Run commands of the nft language as one transaction.

        Raises:
            NftError: with the library's message.
        """
        self._run("\n".join(commands) + "\n")

    def accepts(self, command: str) -> bool:
        """Whether the library and the kernel would run a command. Nothing is changed."""
        self._library.nft_ctx_set_dry_run(self._context, True)
        try:
            self.run([command])
        except NftError:
            return False
        finally:
            self._library.nft_ctx_set_dry_run(self._context, False)
        return True

    def dump(self, table: str) -> str:
        """Return one of our tables in the nft language; empty when there is none."""
        try:
            return self._listing(f"table {table}", OUTPUT_NUMERIC_PROTOCOLS).decode()
        except NftError:
            return ""

    def list_table(self, table: str) -> list[dict[str, Any]]:
        """Return the objects of one of our tables as libnftables writes them in JSON; empty when there is none."""
        try:
            return self._list(f"table {table}", OUTPUT_NUMERIC)
        except NftError:
            return []

    def list_objects(self, selector: str) -> list[dict[str, Any]]:
        """Return the JSON of `nft list SELECTOR`, without the elements of named sets, which may be long ban lists.

        Raises:
            NftError: there is no such object.
        """
        return self._list(selector, OUTPUT_TERSE)

    def _list(self, selector: str, flags: int) -> list[dict[str, Any]]:
        return json.loads(self._listing(selector, OUTPUT_JSON | flags))["nftables"]

    def _listing(self, selector: str, flags: int) -> bytes:
        self._library.nft_ctx_output_set_flags(self._context, flags)
        try:
            return self._run(f"list {selector}\n")
        finally:
            self._library.nft_ctx_output_set_flags(self._context, 0)

    def _run(self, text: str) -> bytes:
        failed = self._library.nft_run_cmd_from_buffer(self._context, text.encode())
        output: bytes = self._library.nft_ctx_get_output_buffer(self._context) or b""
        errors: bytes = self._library.nft_ctx_get_error_buffer(self._context) or b""
        if failed:
            raise NftError(f"nftables rejected the rules: {_first_error(errors)}")
        return output

    def generation(self) -> int:
        """How many transactions the kernel has counted in this namespace."""
        self._socket.send(struct.pack("=IHHIIBBH", 20, GET_GENERATION, NLM_F_REQUEST, 0, 0, 0, 0, 0))
        reply = self._socket.recv(4096)
        return parse_generation(reply)


NETLINK_NETFILTER = 12
NLM_F_REQUEST = 1
NFNL_SUBSYS_NFTABLES = 10
GET_GENERATION = NFNL_SUBSYS_NFTABLES << 8 | 16  # NFT_MSG_GETGEN
NEW_GENERATION = NFNL_SUBSYS_NFTABLES << 8 | 15  # NFT_MSG_NEWGEN
NFTA_GEN_ID = 1
NETLINK_TIMEOUT_S = 5.0  # the kernel answers within microseconds; more means it lost the reply


def _hide_sockets_from_children() -> None:
    """Set close-on-exec on the library's socket. A child that had it would own our tables after this process has ended.

    The library does not tell its descriptor, so this does it for all netfilter sockets.
    """
    for entry in Path("/proc/self/fd").iterdir():
        with suppress(OSError):  # it was closed, or it is no socket
            descriptor = int(entry.name)
            if os.get_inheritable(descriptor) and str(entry.readlink()).startswith("socket:"):
                with socket.fromfd(descriptor, socket.AF_NETLINK, socket.SOCK_RAW) as copy:
                    kind = [copy.getsockopt(socket.SOL_SOCKET, key) for key in (socket.SO_DOMAIN, socket.SO_PROTOCOL)]
                if kind == [socket.AF_NETLINK, NETLINK_NETFILTER]:
                    os.set_inheritable(descriptor, False)


def parse_generation(message: bytes) -> int:
    """Read the number out of a NFT_MSG_NEWGEN message; 0 when it is something else."""
    if len(message) < 28 or struct.unpack_from("=H", message, 4)[0] != NEW_GENERATION:
        return 0
    length, kind = struct.unpack_from("=HH", message, 20)
    return int(struct.unpack_from(">I", message, 24)[0]) if length >= 8 and kind & 0x3FFF == NFTA_GEN_ID else 0


def _first_error(errors: bytes) -> str:
    """Return the first of the library's messages, without the commands it echoes (they can be a megabyte long)."""
    line = errors.decode(errors="replace").partition("\n")[0]
    return line[:300] or "no error message"


def removal(table: str) -> list[str]:
    """Return the commands that delete a table if it exists."""
    return [f"add table {table}", f"delete table {table}"]
