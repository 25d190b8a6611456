r"""Kubernetes' protobuf encoding of objects, converted to and from the JSON that everything else works with.

Go clients with typed interfaces send what they create in it; most accept JSON responses, but some accept only protobuf.
An encoded object is four bytes, `k8s\0`, and a `runtime.Unknown` message that names the kind and holds the object's own
message. The field numbers are data (`messages.txt`); fields with unknown numbers are from newer clients and are
skipped, as every protobuf reader does.

Custom kinds have no messages, but their metadata alone has one.
"""

from steersman_control.api.rest.protobuf.messages import knows
from steersman_control.api.rest.protobuf.reader import to_json
from steersman_control.api.rest.protobuf.writer import event, from_json

__all__ = ["event", "from_json", "knows", "to_json"]
