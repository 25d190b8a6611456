"""The token of `steer cluster join`: a join token together with the hash of the cluster's CA, as one word.

With the hash, a new host verifies the cluster before it sends the secret. The cluster enforces the token's expiry.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from steersman_common.text.shell import shell_command

PREFIX: Final = "steer1-"
GRPC_PORT: Final = 7443

_FORMAT = re.compile(rf"{PREFIX}([0-9a-f]{{64}})-([a-z0-9]{{6}}\.[a-z0-9]{{16}})")


class JoinToken(NamedTuple):
    """A parsed join token. `ca_hash` is sha256:HEX and `secret` is ID.SECRET, as `steer-node run` expects."""

    ca_hash: str
    secret: str

    @classmethod
    def parse(cls, text: str) -> JoinToken:
        """Parse a token. Raises ValueError, whose message never contains the token."""
        match = _FORMAT.fullmatch(text.strip())
        if match is None:
            problem = "is invalid or incomplete" if text.strip() else "is missing"
            raise ValueError(
                f"the join token {problem}: use the word that begins with {PREFIX} from the output of "
                "`steer token create` on a control host (joinToken in its JSON)"
            )
        return cls(f"sha256:{match[1]}", match[2])

    def __str__(self) -> str:
        return f"{PREFIX}{self.ca_hash.removeprefix('sha256:')}-{self.secret}"

    def command(self, server: str, *, control: bool = False) -> str:
        """The command that joins a host. `echo` is built into the shell, so the token appears in no process list."""
        server = server.removesuffix(f":{GRPC_PORT}")
        command = shell_command("echo {} | steer cluster join {}", self, server)
        return f"{command} --control" if control else command
