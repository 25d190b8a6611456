"""Authenticates and authorizes the clients of a node's kubelet API, exactly as a TokenReview and SubjectAccessReviews do."""

from __future__ import annotations

from steersman.errors import ApiError
from steersman.v1 import node_pb2
from steersman_common.volumes import failover
from steersman_control.api.authentication.authenticator import AUTHORIZATION, Authenticator
from steersman_control.api.authorization.access import Access, Authorizer
from steersman_control.api.authorization.kubelet import VERBS, kubelet_api_rights


async def review(
    authenticator: Authenticator, authorizer: Authorizer, node: str, request: node_pb2.KubeletAccessRequest
) -> node_pb2.KubeletAccessResponse:
    """Authorize a request that `node` has received. The node has verified the client certificate. Raises ApiError."""
    try:
        caller = await authenticator.authenticate(request.certificate, {AUTHORIZATION: request.authorization})
    except ValueError:  # not a certificate
        return node_pb2.KubeletAccessResponse()
    except ApiError as error:
        if error.reason != "Unauthorized":
            raise
        return node_pb2.KubeletAccessResponse()
    if caller.is_anonymous:
        return node_pb2.KubeletAccessResponse()
    if request.path in ("images", failover.PATH):  # only for other nodes, which no role can stand in for
        return node_pb2.KubeletAccessResponse(allowed=bool(caller.node), user=caller.user, verb="get")
    verb, subresources = VERBS.get(request.method, ""), kubelet_api_rights(request.path)
    accesses = (Access(verb, "", "nodes", "", node, subresource) for subresource in subresources)
    allowed = any(authorizer.refusal(caller, access) is None for access in accesses)
    return node_pb2.KubeletAccessResponse(allowed=allowed, user=caller.user, verb=verb, subresources=subresources)
