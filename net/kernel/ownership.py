"""Protects our tables from other programs, and above all from `nft flush ruleset`. It needs Linux 6.9 and libnftables 1.1.

Only the socket that created a table with the flag `owner` can change it. With `persist`, the table outlives that socket.
Such an orphan is no longer protected, and it breaks agents of version 0.5.0 and older: they start a rebuild with
`add table`, which the kernel refuses for a table with other flags. So no orphan may be left for a rollback to find:

- An agent that stops removes the flags.
- If it is killed, a shell that waits for its end runs `main`, which does the same.

The kernel cannot change these flags of an existing table. The table is therefore replaced by its own listing, in one
transaction. That keeps its counters, and the clients of Services with session affinity.
"""

from __future__ import annotations

import logging
import re
import subprocess
from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Any, Final

import steersman_servers
from net.kernel.guards import BRIDGE_TABLE
from net.kernel.nft import Nftables, NftError
from net.kernel.ruleset import table_name
from steersman_common.network.ipfamilies import FAMILIES

log = logging.getLogger(__name__)

FLAGS: Final = "flags owner, persist;"
TABLES: Final = (*map(table_name, FAMILIES), BRIDGE_TABLE)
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


def release(nft: Nftables) -> None:
    """Remove the flags from our tables."""
    for table in TABLES:
        listing = nft.dump(table)
        if not _TABLE_FLAGS.search(listing):
            continue
        try:
            _recreate(nft, table, listing, "")
        except NftError as error:
            log.warning(
                "cannot give up the table %s. Unless the next agent has taken it, delete it after a rollback to "
                "version 0.5.0 or older: %s",
                table,
                error,
            )


def _recreate(nft: Nftables, table: str, listing: str, flags: str) -> None:
    content = _TABLE_FLAGS.sub("", listing).partition("\n")[2]
    nft.run([f"delete table {table}", f"table {table} {{ {flags}", content])


class ReleaseAfterExit:
    """Runs `main` when this process ends without `cancel`. Create it in the tables' network namespace. Raises OSError."""

    def __init__(self) -> None:
        command = ["/bin/sh", "-c", 'read -r _; exec "$@"', "sh", *steersman_servers.command("release-tables")]
        self._shell = subprocess.Popen(command, stdin=subprocess.PIPE, cwd="/", start_new_session=True)

    def cancel(self) -> None:
        with self._shell:
            self._shell.kill()


def main() -> None:
    with closing(Nftables()) as nft:
        release(nft)
