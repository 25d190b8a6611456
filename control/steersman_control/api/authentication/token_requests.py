"""The subresource serviceaccounts/token: issues a token with the requested audiences, lifetime and bound object.

A bound token is valid while its pod, Secret or Node exists with the uid that it has now. For a pod, the token also
names the node, so that a reviewer learns where it is used from (KEP-4193). Source: KEP-1205 and Kubernetes'
pkg/registry/core/serviceaccount.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman.errors import bad_request, conflict, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control import registry
from steersman_control.admission.serviceaccount import TOKEN_SECONDS
from steersman_control.api.authentication.service_accounts import (
    BOUND_OBJECT_CLAIMS,
    DEFAULT_LIFE_S,
    MAX_LIFE_S,
    MIN_LIFE_S,
    Reference,
    ServiceAccountTokens,
)
from steersman_control.api.context import ApiContext
from steersman_control.ca.identity import NODES, Caller, from_certificate
from steersman_control.registry import Resource, codec
from steersman_control.registry.fielderrors import ErrorList

API_VERSION, KIND = "authentication.k8s.io/v1", "TokenRequest"
_KINDS: Final = {"Pod": "pod", "Secret": "secret", "Node": "node"}


class TokenRequests:
    """Answers TokenRequests (`SubresourceAction`)."""

    def __init__(self, context: ApiContext, tokens: ServiceAccountTokens, *, extend: bool = True) -> None:
        self._extend = extend
        self._context = context
        self._tokens = tokens

    async def act(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        document: Document,
        caller: Caller,  # noqa: ARG002 - NodeRestriction has checked an agent
        options: pb.WriteOptions,  # noqa: ARG002 - nothing is stored
    ) -> Document:
        """Return the request with its status: the token and when it expires."""
        type_meta = codec.default_type(document, API_VERSION, KIND)
        if type_meta != (API_VERSION, KIND):
            raise bad_request(
                f"the body is a {type_meta[1]} ({type_meta[0]}), but the request is for {KIND} ({API_VERSION})"
            )
        metadata = document.setdefault("metadata", {})
        for field, url_value in (("name", name), ("namespace", namespace)):
            body_value = metadata.setdefault(field, url_value) or url_value
            metadata[field] = body_value
            if body_value != url_value:
                raise bad_request(
                    f"the {field} of the object ({body_value}) does not match the {field} on the URL ({url_value})"
                )
        spec = document.setdefault("spec", {})
        if not isinstance(spec, dict):
            raise bad_request("spec must be an object")
        lifetime_s = self._lifetime(spec, name)
        audiences = spec.get("audiences") or list(self._tokens.audiences)
        if not isinstance(audiences, list) or not all(isinstance(item, str) for item in audiences):
            raise bad_request("spec.audiences must be a list of strings")
        account = await self._read(resource, namespace, name)
        uid = account["metadata"]["uid"]
        if metadata.get("uid") not in (None, "", uid):
            raise conflict(
                resource.plural,
                name,
                f"the UID in the token request ({metadata['uid']}) does not match the UID of the service account ({uid})",
            )
        metadata["uid"] = uid
        references = await self._bound_references(spec.get("boundObjectRef"), namespace, name)
        is_default_token = (
            lifetime_s == TOKEN_SECONDS
            and any(reference.kind == "pod" for reference in references)
            and set(audiences) <= set(self._tokens.audiences)  # other verifiers may not check that the pod exists
        )
        token, expires_at = self._tokens.issue(
            namespace,
            name,
            uid,
            audiences=audiences,
            life_s=lifetime_s,
            bound=references,
            extended=self._extend and is_default_token,
        )
        spec["audiences"], spec["expirationSeconds"] = audiences, lifetime_s
        metadata["creationTimestamp"] = self._context.time().timestamp
        document["status"] = {"token": token, "expirationTimestamp": expires_at}
        return document

    async def for_pod(
        self, namespace: str, account: str, pod: str, uid: str, audience: str, seconds: int
    ) -> tuple[str, int]:
        """Issue a token for a pod's volume at its agent's request. Return the token and its lifetime in seconds.

        Raises ApiError.
        """
        spec = {
            "audiences": [audience] if audience else [],
            "expirationSeconds": seconds or DEFAULT_LIFE_S,
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": uid},
        }
        accounts = self._context.registry.find(api_version="v1", kind="ServiceAccount")
        document: Document = {"spec": spec}
        stored = await self._read(self._context.registry.find(api_version="v1", kind="Pod"), namespace, pod)
        agent = from_certificate(NODE_USER_PREFIX + stored["spec"].get("nodeName", ""), (NODES,))
        self._context.require_own(agent, accounts, namespace, account, "token", document)
        response = await self.act(accounts, namespace, account, document, agent, pb.WriteOptions())
        return response["status"]["token"], response["spec"]["expirationSeconds"]

    def _lifetime(self, spec: Document, name: str) -> int:
        requested = spec.get("expirationSeconds")
        lifetime_s = DEFAULT_LIFE_S if requested is None else requested
        errors = ErrorList()
        if not isinstance(lifetime_s, int) or isinstance(lifetime_s, bool):
            raise bad_request("spec.expirationSeconds must be an integer")
        if lifetime_s < MIN_LIFE_S:
            errors.invalid("spec.expirationSeconds", lifetime_s, "may not specify a duration less than 10 minutes")
        elif lifetime_s > MAX_LIFE_S:
            errors.invalid("spec.expirationSeconds", lifetime_s, "may not specify a duration larger than 2^32 seconds")
        errors.refuse(KIND, name, "authentication.k8s.io")
        return lifetime_s

    async def _bound_references(self, reference: Any, namespace: str, account: str) -> list[Reference]:
        if not reference:
            return []
        if not isinstance(reference, dict):
            raise bad_request("spec.boundObjectRef must be an object")
        kind, name, uid = reference.get("kind"), str(reference.get("name") or ""), reference.get("uid")
        claim = _KINDS.get(str(kind))
        if claim is None or reference.get("apiVersion") not in (None, "", "v1"):
            raise bad_request(
                f"cannot bind token to a {kind!r} ({reference.get('apiVersion')}): a token can be bound only to a "
                "Pod, Secret or Node (v1)"
            )
        resource = self._context.registry.find(api_version="v1", kind=str(kind))
        bound_object = await self._read(resource, namespace if BOUND_OBJECT_CLAIMS[claim][1] else "", name)
        stored_uid = bound_object["metadata"]["uid"]
        if uid and uid != stored_uid:
            raise conflict(
                resource.plural,
                name,
                f"the UID in the bound object reference ({uid}) does not match the UID in record ({stored_uid})",
            )
        references = [Reference(claim, name, stored_uid)]
        if claim == "pod":
            references += await self._node_of(bound_object, name, account)
        return references

    async def _node_of(self, pod: Mapping[str, Any], name: str, account: str) -> list[Reference]:
        spec = pod.get("spec", {})
        if spec.get("serviceAccountName") != account:
            raise bad_request(
                f"cannot bind token for serviceaccount {account!r} to pod {name!r}: it runs with serviceaccount "
                f"{spec.get('serviceAccountName', '')!r}"
            )
        node = spec.get("nodeName", "")
        kv = await self._context.store.get(f"/core/nodes/{node}") if node else None
        if kv is None:
            return []
        return [Reference("node", node, registry.decode_stored(kv.value)["metadata"]["uid"])]

    async def _read(self, resource: Resource, namespace: str, name: str) -> Document:
        key = resource.key(namespace, name)
        kv = await self._context.store.get(key)
        if kv is None:
            await self._context.barrier.wait()
            kv = await self._context.store.get(key)
        if kv is None:
            raise not_found(resource.plural, name, group=resource.group)
        return registry.decode_stored(kv.value)
