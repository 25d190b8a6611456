"""The subresource serviceaccounts/token: a token for a service account, for some audiences, for a while, bound to an
object.

A bound token is valid while its pod, Secret or Node exists with the uid that it has now. For a pod, the token also
names the node, so that a reviewer learns where it is used from (KEP-4193). Source: KEP-1205 and Kubernetes'
pkg/registry/core/serviceaccount.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from control import registry
from control.api.authentication.service_accounts import (
    BOUND_OBJECT_CLAIMS,
    DEFAULT_LIFE_S,
    MAX_LIFE_S,
    MIN_LIFE_S,
    Reference,
    ServiceAccountTokens,
)
from control.api.context import ApiContext
from control.identity import Caller, anonymous
from control.registry import Document, Resource
from control.registry.fielderrors import ErrorList
from steersman.errors import bad_request, conflict, forbidden, not_found
from steersman.v1 import objects_pb2 as pb

API_VERSION, KIND = "authentication.k8s.io/v1", "TokenRequest"
_KINDS: Final = {"Pod": "pod", "Secret": "secret", "Node": "node"}


class TokenRequests:
    """Answers TokenRequests (`SubresourceAction`)."""

    def __init__(self, context: ApiContext, tokens: ServiceAccountTokens) -> None:
        self._context = context
        self._tokens = tokens

    async def act(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        document: Document,
        caller: Caller,
        options: pb.WriteOptions,  # noqa: ARG002 - nothing is stored
    ) -> Document:
        """The request with its status: the token and when it expires."""
        type_meta = document.setdefault("apiVersion", API_VERSION), document.setdefault("kind", KIND)
        if type_meta != (API_VERSION, KIND):
            raise bad_request(
                f"the body is a {type_meta[1]} ({type_meta[0]}), but the request is for {KIND} ({API_VERSION})"
            )
        metadata = document.setdefault("metadata", {})
        for field, own in (("name", name), ("namespace", namespace)):
            given = metadata.setdefault(field, own) or own
            metadata[field] = given
            if given != own:
                raise bad_request(f"the {field} of the object ({given}) does not match the {field} on the URL ({own})")
        spec = document.setdefault("spec", {})
        if not isinstance(spec, dict):
            raise bad_request("spec must be an object")
        life = self._life(spec, name)
        audiences = spec.get("audiences") or list(self._tokens.audiences)
        if not isinstance(audiences, list) or not all(isinstance(item, str) for item in audiences):
            raise bad_request("spec.audiences must be a list of strings")
        if caller.node:
            await self._restrict(caller.node, spec.get("boundObjectRef"), resource, namespace, name)
        account = await self._read(resource, namespace, name)
        uid = account["metadata"]["uid"]
        if metadata.get("uid") not in (None, "", uid):
            raise conflict(
                resource.plural,
                name,
                f"the UID in the token request ({metadata['uid']}) does not match the UID of the service account ({uid})",
            )
        metadata["uid"] = uid
        references = await self._bound(spec.get("boundObjectRef"), namespace, name)
        token, ends = self._tokens.issue(namespace, name, uid, audiences=audiences, life_s=life, bound=references)
        spec["audiences"], spec["expirationSeconds"] = audiences, life
        metadata["creationTimestamp"] = self._context.time().timestamp
        document["status"] = {"token": token, "expirationTimestamp": ends}
        return document

    async def for_pod(
        self, namespace: str, account: str, pod: str, uid: str, audience: str, seconds: int
    ) -> tuple[str, int]:
        """A token for a pod's volume, requested by the agent that runs it, and how many seconds it is valid. Raises
        ApiError.
        """
        wanted = {
            "audiences": [audience] if audience else [],
            "expirationSeconds": seconds or DEFAULT_LIFE_S,
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": uid},
        }
        accounts = self._context.registry.find(api_version="v1", kind="ServiceAccount")
        document: Document = {"spec": wanted}
        answer = await self.act(accounts, namespace, account, document, anonymous(), pb.WriteOptions())
        return answer["status"]["token"], answer["spec"]["expirationSeconds"]

    async def _restrict(self, node: str, reference: Any, resource: Resource, namespace: str, name: str) -> None:
        """An agent gets tokens for the pods of its node only (NodeRestriction). Raises ApiError 403."""
        why = ""
        if not isinstance(reference, dict) or reference.get("kind") != "Pod" or not reference.get("name"):
            why = "node requested token not bound to a pod"
        elif not reference.get("uid"):
            why = "node requested token with a pod binding without a uid"
        else:
            pods = self._context.registry.find(api_version="v1", kind="Pod")
            pod = await self._read(pods, namespace, str(reference["name"]))
            if pod.get("spec", {}).get("nodeName") != node:
                why = "node requested token bound to a pod scheduled on a different node"
        if why:
            raise forbidden(resource.plural, name, why)

    def _life(self, spec: Document, name: str) -> int:
        given = spec.get("expirationSeconds")
        life = DEFAULT_LIFE_S if given is None else given
        errors = ErrorList()
        if not isinstance(life, int) or isinstance(life, bool):
            raise bad_request("spec.expirationSeconds must be an integer")
        if life < MIN_LIFE_S:
            errors.invalid("spec.expirationSeconds", life, "may not specify a duration less than 10 minutes")
        elif life > MAX_LIFE_S:
            errors.invalid("spec.expirationSeconds", life, "may not specify a duration larger than 2^32 seconds")
        errors.refuse(KIND, name, "authentication.k8s.io")
        return life

    async def _bound(self, reference: Any, namespace: str, account: str) -> list[Reference]:
        if not reference:
            return []
        if not isinstance(reference, dict):
            raise bad_request("spec.boundObjectRef must be an object")
        kind, name, uid = reference.get("kind"), str(reference.get("name") or ""), reference.get("uid")
        wanted = _KINDS.get(str(kind))
        if wanted is None or reference.get("apiVersion") not in (None, "", "v1"):
            raise bad_request(
                f"cannot bind token to a {kind!r} ({reference.get('apiVersion')}): a token can be bound only to a "
                "Pod, Secret or Node (v1)"
            )
        resource = self._context.registry.find(api_version="v1", kind=str(kind))
        held = await self._read(resource, namespace if BOUND_OBJECT_CLAIMS[wanted][1] else "", name)
        own = held["metadata"]["uid"]
        if uid and uid != own:
            raise conflict(
                resource.plural,
                name,
                f"the UID in the bound object reference ({uid}) does not match the UID in record ({own})",
            )
        found = [Reference(wanted, name, own)]
        if wanted == "pod":
            found += await self._node_of(held, name, account)
        return found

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
