"""Copies image blobs between this member and the others, in both directions.

Members authenticate with their certificates. Calls are rare and long, so each opens its own connection.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final, Protocol

import aiohttp

from steersman_control.ca.certificates import SERVICE_NAMES
from steersman_control.ca.files import PkiFolder
from steersman_control.images.contents import ContentError, Contents, DigestError

log = logging.getLogger("control.images")

CONTENTS_PATH: Final = "/v2/_contents/"  # followed by a digest; members GET a blob here
COPIES_PATH: Final = "/v2/_copies"  # a POST asks a member to copy blobs from the calling member
CONNECT_S: Final = 3.0
READ_TIMEOUT_S: Final = 20.0  # a member that sends nothing for this long is given up on


class Addresses(Protocol):
    """The addresses of a member's interfaces."""

    @property
    def rest(self) -> str: ...


class Directory(Protocol):
    """The members' addresses. Implemented by `steersman_control.api.cluster.members.Members`."""

    @property
    def announced(self) -> Mapping[str, Addresses]: ...


class Peers:
    """All members except this one, `name`."""

    def __init__(self, name: str, members: Directory, pki: PkiFolder) -> None:
        self._name = name
        self._members = members
        self._pki = pki

    @property
    def names(self) -> list[str]:
        """The other members."""
        return [name for name in sorted(self._members.announced) if name != self._name]

    @asynccontextmanager
    async def request(
        self, member: str, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a request to a member and yield its response. Raises OSError, aiohttp.ClientError, TimeoutError."""
        address = self._members.announced.get(member)
        if address is None:
            raise OSError(f"the address of member {member} is not known")
        tls = await asyncio.to_thread(self._tls)
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=READ_TIMEOUT_S)
        async with (
            aiohttp.ClientSession(timeout=timeout, auto_decompress=False) as session,
            session.request(
                method,
                f"https://{address.rest}{path}",
                data=body,
                headers=headers,
                ssl=tls,
                server_hostname=SERVICE_NAMES[0],
                allow_redirects=False,
            ) as response,
        ):
            yield response

    def _tls(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(self._pki.ca_certificate))
        context.load_cert_chain(str(self._pki.certificate), str(self._pki.key))
        return context

    async def fetch(self, digest: str, contents: Contents, members: Sequence[str] = ()) -> bool:
        """Download a blob from the first of `members` (default: all) that has it. Raises RegistryFullError."""
        for member in members or self.names:
            try:
                async with self.request(member, "GET", CONTENTS_PATH + digest) as response:
                    if response.status != 200:
                        continue
                    upload = await contents.start_upload(response.content_length or 0)
                    try:
                        async for piece in response.content.iter_chunked(1 << 20):
                            await upload.add(piece)
                    except BaseException:
                        await upload.abort()
                        raise
                    await upload.finish(digest)
                    return True
            except DigestError as error:
                log.warning("member %s sent a corrupt blob: %s", member, error)
            except (OSError, aiohttp.ClientError, TimeoutError) as error:
                log.info("cannot fetch from member %s the blob %s: %s", member, digest, error or type(error).__name__)
        return False

    async def copied(self, digests: Sequence[str], namespace: str = "") -> list[str]:
        """Ask every other member to download blobs from this member. Return the members that succeeded."""
        return await self._ask_all({"from": self._name, "digests": list(digests), "namespace": namespace})

    async def erase(self, digests: Sequence[str]) -> None:
        """Ask every other member to delete unused blobs now. Otherwise its garbage collection does that later."""
        await self._ask_all({"from": self._name, "digests": [], "erase": list(digests)})

    async def _ask_all(self, request: Mapping[str, Any]) -> list[str]:
        async def copy(member: str) -> bool:
            try:
                async with self.request(member, "POST", COPIES_PATH, aiohttp.JsonPayload(request)) as response:
                    if response.status != 200:
                        log.warning("member %s cannot store an image: %s", member, (await response.text())[:500])
                    return response.status == 200
            except (OSError, aiohttp.ClientError, TimeoutError, ContentError) as error:
                log.warning("cannot replicate an image to member %s: %s", member, error or type(error).__name__)
                return False

        names = self.names
        return [
            name for name, succeeded in zip(names, await asyncio.gather(*map(copy, names)), strict=True) if succeeded
        ]
