"""API aggregation: forwards requests for API groups that another server implements, as kube-aggregator does.

Every member watches the APIServices in its own store. If an APIService names a Service, requests for its group and
version are forwarded to that Service unchanged, over TLS with this member's certificate.

The caller's own credentials are not forwarded. The headers `X-Remote-User`, `-Uid`, `-Group` and `-Extra-…` identify
the caller instead. The ConfigMap kube-system/extension-apiserver-authentication tells the remote server to trust those
headers only from members. A redirect is not passed on, because the client would follow it with its credentials.

The leader writes an APIService for each group and version served here, removes those that are no longer served, and
records for each remote one whether its Service can be reached (`reconcile`).
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Any, Final
from urllib.parse import quote

import aiohttp
from aiohttp import web

from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import ApiError, unavailable
from steersman.v1 import objects_pb2 as pb
from steersman_common.process.cancellation import first_of
from steersman_common.transport import networkerrors
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.api.requestinfo import RequestInfo
from steersman_control.api.rest import bodies
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.streams.pod_proxy_subresource import HOP_BY_HOP, ForwardedResponse, forwarded_headers
from steersman_control.api.rest.streams.upgrade import SWITCHING, join, upgrade_headers
from steersman_control.api.webhooks.client import ANSWER_LIMIT, WebhookClient, WebhookError
from steersman_control.ca.identity import MEMBER_PREFIX, Caller
from steersman_control.registry.custom.kinds import version_order
from steersman_control.registry.kinds.apiregistration import API_SERVICES, availability
from steersman_control.transport.http import body_of

log = logging.getLogger("control.aggregation")

# The interval between availability checks. A recovered API stays unavailable for up to this long.
CHECK_PERIOD_S: Final = 10.0
CHECK_TIMEOUT_S: Final = 5.0
REQUEST_TIMEOUT_S: Final = 3600.0  # long, because watches are forwarded too
AUTHENTICATION_CONFIG_MAP: Final = "extension-apiserver-authentication"
MANAGED: Final = "kube-aggregator.kubernetes.io/automanaged"
GROUP_PRIORITY, VERSION_PRIORITY = 17_000, 15  # the priorities of most API groups in Kubernetes
CUSTOM_PRIORITY: Final = 1_000
UID_HEADERS: Final = "requestheader-uid-headers"
REDIRECTED: Final = "the backend attempted to redirect this request, which is not permitted"
CHUNK: Final = 32 << 10
HEADER_SAFE: Final = "!#$&'*+-.^_`|~"  # punctuation allowed in a header name; other characters are percent-encoded


class Aggregation:
    """The aggregated APIs that a member knows.

    Attributes:
        kinds: the APIResources in each API's own discovery, by group and version.
        generation: incremented when `kinds` changes.
        documents: each API's entry in its server's OpenAPI v3 index, by path (apis/GROUP/VERSION).
        caught_up: whether the APIServices that existed at startup have been loaded.
    """

    def __init__(
        self, context: ApiContext, client: WebhookClient, authentication_info: Mapping[str, str] | None = None
    ) -> None:
        """`authentication_info` replaces the data of the authentication ConfigMap."""
        self._authentication_info = authentication_info
        self._context = context
        self._client = client
        self._remote: dict[tuple[str, str], Document] = {}
        self._available_apis: set[tuple[str, str]] = set()  # the keys of `_remote` that are Available
        self._changed = asyncio.Event()
        self.kinds: dict[tuple[str, str], list[Document]] = {}
        self.generation = 0
        self.documents: dict[str, Document] = {}
        self.caught_up = False

    async def follow(self) -> None:
        """Follow the APIServices until cancelled."""
        store = self._context.store
        revision = store.revision
        stored: dict[str, Document] = {}
        changes: Any = store.watch(API_SERVICES.prefix, revision)
        async with aclosing(changes):
            for kv in (await store.range(API_SERVICES.prefix, revision=revision)).kvs:
                stored[kv.key] = registry.decode_stored(kv.value)
            self._index_services(stored)
            self.caught_up = True
            async for batch in changes:
                for event in batch.events:
                    if event.deleted or event.value is None:
                        stored.pop(event.key, None)
                    else:
                        stored[event.key] = registry.decode_stored(event.value)
                self._index_services(stored)

    def _index_services(self, stored: Mapping[str, Document]) -> None:
        served = [document for document in stored.values() if document["spec"].get("service")]
        specs = [document["spec"] for document in served]
        self._available_apis = {
            (document["spec"].get("group", ""), document["spec"]["version"])
            for document in served
            if availability(document).get("status") == "True"
        }
        remote = {(spec.get("group", ""), spec["version"]): spec for spec in specs}
        if remote != self._remote:
            self._remote = remote
            self._changed.set()
            self._changed = asyncio.Event()

    def remote(self, path: str) -> Document | None:
        """Return the spec of the APIService that serves a path remotely, or None if it is served here."""
        if not self._remote:
            return None
        match path.removeprefix("/openapi/v3").split("/", 4):
            case ["", "apis", group, version, *_]:
                return self._remote.get((group, version))
        return None

    def has_resource(self, info: RequestInfo) -> bool:
        """Whether a remote API's discovery lists the resource or subresource of a request."""
        name = f"{info.plural}/{info.subresource}" if info.subresource else info.plural
        return any(kind["name"] == name for kind in self.kinds.get((info.group, info.version), ()))

    async def explore(self) -> None:
        """Poll the discovery documents of remote APIs, until cancelled. APIs that do not respond are left out."""
        while True:
            discovered: dict[tuple[str, str], list[Document]] = {}
            documents: dict[str, Document] = {}
            for api, spec in list(self._remote.items()):
                path = f"/apis/{api[0]}/{api[1]}"
                with suppress(WebhookError, aiohttp.ClientError, OSError, TimeoutError, ValueError, ApiError):
                    async with self._client.opened(_config(spec), "GET", path, [], b"", CHECK_TIMEOUT_S) as response:
                        kinds = (await _document(response)).get("resources")
                        if isinstance(kinds, list):
                            discovered[api] = [kind for kind in kinds if isinstance(kind, dict) and kind.get("name")]
                    documents |= await self._openapi_entry(spec, path.removeprefix("/"))
            if discovered != self.kinds:
                self.kinds = discovered
                self.generation += 1
            self.documents = documents
            changed = self._changed
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_PERIOD_S):
                    await changed.wait()

    async def _openapi_entry(self, spec: Mapping[str, Any], path: str) -> dict[str, Document]:
        """Fetch an API's entry in its server's OpenAPI v3 index, as `{path: entry}`. Return {} if it has none.

        Raises ValueError, and the errors of `WebhookClient.opened`.
        """
        async with self._client.opened(_config(spec), "GET", "/openapi/v3", [], b"", CHECK_TIMEOUT_S) as response:
            paths = (await _document(response)).get("paths")
        entry = paths.get(path) if isinstance(paths, dict) else None
        return {path: entry} if isinstance(entry, dict) else {}

    async def forward_request(self, request: Request, spec: Mapping[str, Any], caller: Caller) -> web.StreamResponse:
        """Hand a request to the Service that serves it. Raises ApiError 502, 503."""
        if (spec.get("group", ""), spec["version"]) not in self._available_apis:
            raise unavailable("service unavailable", retry_after=0)
        headers = forwarded_headers(request.headers, "x-remote-", "audit-id", "x-forwarded-for")
        headers += identity_headers(caller) + _origin_headers(request) + upgrade_headers(request.headers)
        body = await bodies.read(request)
        try:
            async with self._client.opened(
                _config(spec), request.method, request.target, headers, body, REQUEST_TIMEOUT_S
            ) as upstream:
                if upstream.status == SWITCHING:
                    return await join(request.stream(), upstream)
                if 300 <= upstream.status < 400 and upstream.headers.get("Location"):
                    raise ApiError("InternalError", REDIRECTED, code=502)
                response = ForwardedResponse(status=upstream.status, reason=upstream.reason)
                for name, value in upstream.headers.items():
                    if name.lower() not in HOP_BY_HOP and name.lower() not in ("content-length", "content-encoding"):
                        response.headers.add(name, value)
                await response.prepare(request.stream())
                async for chunk in upstream.content.iter_chunked(CHUNK):
                    await response.write(chunk)
                await response.write_eof()
                return response
        except (WebhookError, aiohttp.ClientError, OSError) as error:
            raise unavailable(
                f"error trying to reach service: {networkerrors.describe(error)}", retry_after=0
            ) from None

    async def read(self, group: str, versions: Sequence[str], path: str, caller: Caller) -> tuple[int, bytes] | None:
        """GET /apis/GROUP/VERSION/PATH for the first of `versions` that is served remotely. Return the status and body.

        Return None if none of them is. Raises OSError, TimeoutError.
        """
        for version in versions:
            spec = self._remote.get((group, version))
            if spec is None:
                continue
            headers = [("Accept", "application/json"), *identity_headers(caller)]
            full_path = f"/apis/{group}/{version}/{path}"
            try:
                async with self._client.opened(
                    _config(spec), "GET", full_path, headers, b"", CHECK_TIMEOUT_S
                ) as response:
                    return response.status, await body_of(response, ANSWER_LIMIT)
            except (WebhookError, aiohttp.ClientError) as error:
                raise OSError(f"error trying to reach service: {networkerrors.describe(error)}") from None
        return None

    async def reconcile(self, handlers: Handlers, caller: Caller, members: Callable[[], Iterable[str]]) -> None:
        """Maintain the local APIServices, all Available conditions and the authentication ConfigMap, until cancelled.

        This runs on the leader. `members` returns the members' names.
        """
        while True:
            changed = self._context.registry.changed, self._changed
            try:
                await self._reconcile_local(handlers, caller)
                await self._publish_trusted_certificates(handlers, caller, sorted(members()))
                await self._update_conditions(handlers, caller)
            except ApiError as error:
                log.info("%s: retrying", error)
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_PERIOD_S):
                    await first_of(*(event.wait() for event in changed))

    async def _publish_trusted_certificates(self, handlers: Handlers, caller: Caller, members: Sequence[str]) -> None:
        """Write the ConfigMap that tells remote servers to accept identity headers only from members."""
        authority = self._context.root_ca
        if not authority:
            return
        document: Document = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": AUTHENTICATION_CONFIG_MAP, "namespace": "kube-system"},
            "data": {
                "client-ca-file": authority,
                "requestheader-client-ca-file": authority,
                "requestheader-allowed-names": registry.text([MEMBER_PREFIX + name for name in members]),
                "requestheader-username-headers": '["X-Remote-User"]',
                UID_HEADERS: '["X-Remote-Uid"]',
                "requestheader-group-headers": '["X-Remote-Group"]',
                "requestheader-extra-headers-prefix": '["X-Remote-Extra-"]',
            },
        }
        existing = self._context.find("ConfigMap", "kube-system", AUTHENTICATION_CONFIG_MAP)
        if existing is not None and UID_HEADERS not in (existing.get("data") or {}) and not self._remote:
            del document["data"][
                UID_HEADERS
            ]  # only remote servers use it, so a stored ConfigMap changes with the first
        if self._authentication_info is not None:
            document["data"] = dict(self._authentication_info)
        if existing is not None and existing.get("data", {}) == document["data"]:
            return
        encoded = pb.Object(json=registry.text(document).encode())
        if existing is None:
            await handlers.create(pb.CreateRequest(object=encoded), caller)
        else:
            await handlers.update(pb.UpdateRequest(object=encoded), caller)

    async def _reconcile_local(self, handlers: Handlers, caller: Caller) -> None:
        """Create an APIService for each group and version served here, and delete those of removed custom kinds."""
        kinds = self._context.registry
        custom = {
            (resource.group, resource.version)
            for resource in kinds.resources
            if resource.conversion is not None and resource.openapi is not None
        }
        served = {(resource.group, resource.version) for resource in kinds.resources}
        stored = {
            document["metadata"]["name"]: document
            for document in (
                registry.decode_stored(kv.value) for kv in (await self._context.store.range(API_SERVICES.prefix)).kvs
            )
        }
        names = {f"{version}.{group}": (group, version) for group, version in served}
        for name, (group, version) in names.items():
            if name not in stored:
                manager = "true" if (group, version) in custom else "onstart"
                await self._create(handlers, caller, name, group, version, manager)
        for name, document in stored.items():
            managed = (document["metadata"].get("labels") or {}).get(MANAGED)
            if managed == "true" and name not in names and not document["spec"].get("service"):
                request = pb.DeleteRequest(
                    type=pb.Type(api_version=API_SERVICES.api_version, kind=API_SERVICES.kind), name=name
                )
                await handlers.delete(request, caller)

    async def _create(
        self, handlers: Handlers, caller: Caller, name: str, group: str, version: str, manager: str
    ) -> None:
        custom = manager == "true"
        order = version_order(version)
        document = {
            "apiVersion": API_SERVICES.api_version,
            "kind": API_SERVICES.kind,
            "metadata": {"name": name, "labels": {MANAGED: manager}},
            "spec": {
                "group": group,
                "version": version,
                "groupPriorityMinimum": CUSTOM_PRIORITY if custom else 18_000 if not group else GROUP_PRIORITY,
                "versionPriority": 100 if custom else VERSION_PRIORITY if order[:2] == (0, 0) else 1,
            },
        }
        with suppress(ApiError):
            await handlers.create(pb.CreateRequest(object=pb.Object(json=registry.text(document).encode())), caller)

    async def _update_conditions(self, handlers: Handlers, caller: Caller) -> None:
        for kv in (await self._context.store.range(API_SERVICES.prefix)).kvs:
            document = registry.decode_stored(kv.value)
            if document["spec"].get("service"):
                available = await self._available(document["spec"])
            else:
                available = ("True", "Local", "Local APIServices are always available")
            existing = availability(document)
            if (existing.get("status"), existing.get("reason"), existing.get("message")) == available:
                continue
            now = rfc3339(self._context.clock.now())
            since = existing.get("lastTransitionTime", now) if existing.get("status") == available[0] else now
            status, reason, message = available
            condition = {
                "type": "Available",
                "status": status,
                "lastTransitionTime": since,
                "reason": reason,
                "message": message,
            }
            document["status"] = {"conditions": [condition]}
            request = pb.UpdateRequest(
                type=pb.Type(api_version=API_SERVICES.api_version, kind=API_SERVICES.kind),
                name=document["metadata"]["name"],
                object=pb.Object(json=registry.text(document).encode()),
                subresource="status",
            )
            with suppress(ApiError):
                await handlers.update(request, caller)

    async def _available(self, spec: Mapping[str, Any]) -> tuple[str, str, str]:
        """Probe a remote API. Return the status, reason and message of its Available condition."""
        service = spec["service"]
        if self._context.find("Service", service["namespace"], service["name"]) is None:
            message = f'service/{service["name"]} in "{service["namespace"]}" is not present'
            return "False", "ServiceNotFound", message
        path = f"/apis/{spec['group']}/{spec['version']}"
        try:
            async with self._client.opened(_config(spec), "GET", path, [], b"", CHECK_TIMEOUT_S) as response:
                if response.status in (200, 401, 403):
                    return "True", "Passed", "all checks passed"
                message = f"bad status from {path}: {response.status}"
        except (WebhookError, aiohttp.ClientError, OSError, TimeoutError) as error:
            message = f"failing or missing response from {path}: {networkerrors.describe(error)}"
        return "False", "FailedDiscoveryCheck", message


async def _document(response: aiohttp.ClientResponse) -> Document:
    """Return the JSON object in a successful response, or {} otherwise. Raises OSError, ValueError."""
    document = json.loads(await body_of(response, ANSWER_LIMIT)) if response.status == 200 else None
    return document if isinstance(document, dict) else {}


def identity_headers(caller: Caller) -> list[tuple[str, str]]:
    """Return the headers that identify the caller to a remote server."""
    headers = [("X-Remote-User", caller.user)]
    if caller.uid:
        headers.append(("X-Remote-Uid", caller.uid))
    headers += [("X-Remote-Group", group) for group in sorted(caller.groups)]
    headers += [
        (f"X-Remote-Extra-{quote(name, safe=HEADER_SAFE)}", value)
        for name, values in caller.extra.items()
        for value in values
    ]
    return headers


def _origin_headers(request: Request) -> list[tuple[str, str]]:
    """Return the headers that let a remote server's audit log name the same request and client as ours."""
    addresses = [value for name, value in request.headers.items() if name.lower() == "x-forwarded-for"]
    return [("Audit-Id", request.audit_id), ("X-Forwarded-For", ", ".join((*addresses, request.client_address)))]


def _config(spec: Mapping[str, Any]) -> Document:
    return {
        "service": spec["service"],
        "caBundle": spec.get("caBundle") or "",
        "unchecked": bool(spec.get("insecureSkipTLSVerify")),
    }
