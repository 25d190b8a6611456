"""HTTP/2 on the REST port (ADR 027).

connection    one client's connection: starts its requests, and writes their frames
stream        one request and its response
adapter       presents a stream to the streaming handlers as an aiohttp request
limits        what one connection may use
handover      passes a connection whose first request is a gRPC call to the bridge
session       framing, HPACK and flow control, without I/O
library       loads libnghttp2, which does that work
"""
