"""Protects our tables from other programs, and above all from `nft flush ruleset`. It needs Linux 6.9 and libnftables 1.1.

Only the socket that created a table with the flag `owner` can change it. With `persist`, the table outlives that socket.
Such an orphan keeps working, but is not protected until the next agent takes it.

The kernel cannot change these flags of an existing table. The table is therefore replaced by its own listing, in one
transaction. That keeps its counters, and the clients of Services with session affinity.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from steersman_net.kernel.nft import Nftables

FLAGS: Final = "flags owner, persist;"
_TABLE_FLAGS: Final = re.compile(r"^\tflags .*\n", re.MULTILINE)  # those of sets and chains are indented further


def is_supported(nft: Nftables) -> bool:
    """Whether both the library and the kernel have the flags."""
    return nft.accepts(f"add table ip steersman-probe {{ {FLAGS} }}")


def is_owned(objects: Iterable[Mapping[str, Any]]) -> bool:
    """Whether a table has an owner, given the result of `Nftables.list_table`."""
    return any("owner" in entry["table"].get("flags", ()) for entry in objects if "table" in entry)


def take(nft: Nftables, table: str) -> None:
    """Make `nft` the owner of an existing table. Raises NftError."""
    _recreate(nft, table, nft.dump(table), FLAGS)


def _recreate(nft: Nftables, table: str, listing: str, flags: str) -> None:
    content = _TABLE_FLAGS.sub("", listing).partition("\n")[2]
    nft.run([f"delete table {table}", f"table {table} {{ {flags}", content])
