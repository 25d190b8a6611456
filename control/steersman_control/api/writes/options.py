"""A write's options in Kubernetes' form, which webhooks and policies see as `request.options`."""

from __future__ import annotations

from steersman.document import Document
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.context import mode_of


def write_options(options: pb.WriteOptions) -> Document:
    """Return the fields of CreateOptions or UpdateOptions that differ from their defaults."""
    fields: Document = {}
    if options.field_manager:
        fields["fieldManager"] = options.field_manager
    if mode_of(options) != "Warn":
        fields["fieldValidation"] = mode_of(options)
    return fields


def delete_options(request: pb.DeleteRequest) -> Document:
    """Return the fields of DeleteOptions that the client has set."""
    fields: Document = {}
    if request.HasField("grace_period_seconds"):
        fields["gracePeriodSeconds"] = request.grace_period_seconds
    if request.propagation:
        fields["propagationPolicy"] = pb.DeleteRequest.Propagation.Name(request.propagation).capitalize()
    if request.preconditions.uid:
        fields.setdefault("preconditions", {})["uid"] = request.preconditions.uid
    if request.preconditions.revision:
        fields.setdefault("preconditions", {})["resourceVersion"] = str(request.preconditions.revision)
    return fields
