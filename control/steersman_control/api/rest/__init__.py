"""Kubernetes' REST protocol: HTTPS in front of the same handlers that gRPC has.

server        the HTTPS port                  connection    the fast path for short requests
router        dispatch by path and method     request       what a client sent
route         what the router finds           exchange      a request in the chain of guards
responses     bodies, headers and errors      query         query parameters
negotiation   JSON, YAML, protobuf, Tables    bodies        request bodies and patches
reads         get and list                    writes        create, update, patch and delete
watches       watch                           discovery     /api and /apis
health        /healthz, /livez and /readyz    streams       exec, attach, port-forward and logs
aggregation   API groups of other servers     pages         non-resource paths
metrics       request metrics                 outbox        sends short responses in groups
http2         HTTP/2 connections              grpc_bridge   gRPC on the same port
"""

from __future__ import annotations

from steersman_control.api.requestinfo import Target
from steersman_control.api.rest.health import Check, Checks
from steersman_control.api.rest.server import RestServer

__all__ = ["Check", "Checks", "RestServer", "Target"]
