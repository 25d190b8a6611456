"""Writes and checks our nftables tables, through libnftables in this process.

Transactions are atomic, and each one increments the kernel's generation number. If the number has grown by more than
our own transactions, another program has written rules. Our tables are then read back, compared by rule fingerprints,
and rebuilt if they differ. A rebuild does not affect established connections, because their state is in conntrack.
"""

from __future__ import annotations

import ctypes
import json
import logging
import socket
import struct
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from net.kernel.links import NetworkError
from net.kernel.ruleset import Element, Table, fingerprint
from net.kernel.servicesyntax import AFFINITY_SET_PREFIX

log = logging.getLogger(__name__)

LIBRARY = "libnftables.so.1"
OUTPUT_JSON = 1 << 4
OUTPUT_TERSE = 1 << 11  # without the elements of named sets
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
        self._context = library.nft_ctx_new(0)
        if not self._context:
            raise NetworkError("libnftables failed to create a context")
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
        self._library.nft_ctx_output_set_flags(self._context, OUTPUT_JSON | flags)
        try:
            output = self._run(f"list {selector}\n")
        finally:
            self._library.nft_ctx_output_set_flags(self._context, 0)
        return json.loads(output)["nftables"]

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


# --- the whole table ---------------------------------------------------------------------------------------------------


def removal(table: str) -> list[str]:
    """Return the commands that delete a table if it exists."""
    return [f"add table {table}", f"delete table {table}"]


def rebuild_commands(table: Table) -> list[str]:
    """Return one transaction that replaces a whole table."""
    lines = [*removal(table.name), f"add table {table.name}"]
    for name, kind in table.containers.items():
        lines.append(f"add {'map' if ':' in kind else 'set'} {table.name} {name} {{ type {kind}; }}")
    for name, chain in table.chains.items():
        lines.append(f"add chain {table.name} {name}" + (f" {{ {chain.hook} }}" if chain.hook else ""))
        lines += [f'add rule {table.name} {name} {rule} comment "{fingerprint(rule)}"' for rule in chain.rules]
    return [*lines, *table.rules.everything()]


@dataclass(frozen=True, slots=True)
class TableContent:
    """A table in comparable form: rule fingerprints by chain, elements, and the names of affinity sets."""

    chains: Mapping[str, tuple[str, ...]]
    elements: Mapping[Element, str]
    sets: frozenset[str]


def expected_content(table: Table) -> TableContent:
    """Return the table content that the kernel should have."""
    rules = {name: chain.rules for name, chain in table.chains.items()} | table.rules.chains
    return TableContent(
        {name: tuple(fingerprint(line) for line in lines) for name, lines in rules.items()},
        table.rules.elements,
        frozenset((*table.containers, *table.rules.sets)),
    )


def content_of(objects: Iterable[Mapping[str, Any]]) -> TableContent:
    """Parse the kernel's table content from the result of `Nftables.list_table`."""
    chains: dict[str, list[str]] = {}
    elements: dict[Element, str] = {}
    sets: set[str] = set()
    for entry in objects:
        if chain := entry.get("chain"):
            chains.setdefault(chain["name"], [])
        elif rule := entry.get("rule"):
            chains.setdefault(rule["chain"], []).append(rule.get("comment", ""))
        elif container := entry.get("map") or entry.get("set"):
            name = container["name"]
            sets.add(name)
            if not name.startswith(AFFINITY_SET_PREFIX):  # the kernel fills affinity sets
                for element in container.get("elem", ()):
                    key, value = element if "map" in entry else (element, None)
                    elements[name, _key(key)] = f"goto {value['goto']['target']}" if value and "goto" in value else ""
    return TableContent({name: tuple(marks) for name, marks in chains.items()}, elements, frozenset(sets))


def _key(key: Any) -> str:
    if isinstance(key, dict) and "elem" in key:
        key = key["elem"]["val"]
    parts = key["concat"] if isinstance(key, dict) else [key]
    return " . ".join(str(part) for part in parts)


class TableSyncer:
    """Keeps the kernel's tables as desired. Create it and use it inside one `NamespaceThread`."""

    def __init__(self) -> None:
        self.unsupported: set[str] = set()  # optional tables that the kernel has refused
        self._nft = Nftables()
        self._foreign_change = False
        self._generation = -1  # the generation after our last transaction, if no other writer intervened

    def close(self) -> None:
        """Free the library's context."""
        self._nft.close()

    def commit(self, commands: Iterable[str]) -> None:
        """Run one transaction.

        Raises:
            NftError: it was refused.
        """
        self._nft.run(commands)
        after = self._nft.generation()
        if after == self._generation + 1:
            self._generation = after

    def sync(self, tables: Iterable[Table], *, trusting: bool = True) -> bool:
        """Rebuild the tables that differ, and return whether any did. With `trusting`, check only after foreign writes.

        Raises:
            NftError: the rebuilding was refused.
        """
        generation = self._nft.generation()
        if trusting and generation == self._generation:
            return False
        self._foreign_change = True
        rebuilt = sum(self._rebuild(table) for table in tables)
        if self._nft.generation() == generation + rebuilt:
            self._generation = generation + rebuilt
        return bool(rebuilt)

    def _rebuild(self, table: Table) -> bool:
        if content_of(self._nft.list_table(table.name)) == expected_content(table):
            return False
        try:
            self._nft.run(rebuild_commands(table))
        except NftError as error:
            if not table.optional:
                raise
            if table.name not in self.unsupported:
                self.unsupported.add(table.name)
                log.warning(
                    "cannot create the table %s, so pods with CAP_NET_RAW may bypass NetworkPolicies. "
                    "Run `steer doctor` on this node: %s",
                    table.name,
                    error,
                )
            return False
        self.unsupported.discard(table.name)
        return True

    def take_foreign_change(self) -> bool:
        """Whether `sync` has found, since the last call, that somebody else wrote to any table."""
        changed, self._foreign_change = self._foreign_change, False
        return changed

    def exists(self, table: Table) -> bool:
        """Whether a table of this name exists, with any content."""
        return bool(self._nft.list_table(table.name))

    def remove(self, tables: Iterable[Table]) -> None:
        """Delete these tables."""
        for table in filter(self.exists, tables):
            self._nft.run(removal(table.name))
