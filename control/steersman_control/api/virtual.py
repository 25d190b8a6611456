"""Virtual resources and action subresources, whose responses are computed and never stored.

A virtual resource, such as a review, a ComponentStatus or a metric, has no keys in the store. Its handler is a
`Virtual`, which the member registers in `ApiContext.virtuals` under the resource's prefix.

An action subresource does more than read or write its parent. An example is a ServiceAccount's `token`. Its handler is
a `SubresourceAction`, registered in `ApiContext.actions` under the parent's `Resource.qualified` ("serviceaccounts",
"jobs.batch") and the subresource's name.

Handlers run after the request is authenticated and authorized, and its body is parsed. The body is also normalized if a
virtual resource has a known schema. A handler returns the response document, or raises ApiError to refuse.
"""

# ruff: noqa: ARG002 - the default methods have the signatures that their overrides need

from __future__ import annotations

from typing import NoReturn, Protocol

from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.selection import Selection
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource, fields


class Virtual(Protocol):
    """One virtual resource. Subclass it and override what is supported: each method refuses until it is overridden."""

    async def create(self, document: Document, namespace: str, caller: Caller, options: pb.WriteOptions) -> Document:
        """Return the response to a posted document. The method may modify `document`."""
        not_supported("create")

    async def get(self, namespace: str, name: str, caller: Caller) -> Document:
        """Read one object. Raises ApiError NotFound."""
        not_supported("get")

    async def list(self, namespace: str, caller: Caller, selector: Selection) -> list[Document]:
        """List the objects that match the selector. `selected` can do the filtering."""
        not_supported("list")


class SubresourceAction(Protocol):
    """Handles posts to a subresource."""

    async def act(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        document: Document,
        caller: Caller,
        options: pb.WriteOptions,
    ) -> Document:
        """Act on the parent `namespace`/`name` of kind `resource`, as the posted document says."""
        ...


def selected(documents: list[Document], resource: Resource, selector: Selection) -> list[Document]:
    """Return the documents that match the label and field selectors."""
    return [
        document
        for document in documents
        if selector.labels.matches(document["metadata"].get("labels", {}))
        and selector.fields.matches(fields.extract(resource, document))
    ]


def not_supported(verb: str) -> NoReturn:
    """Refuse a verb that a virtual resource does not have."""
    raise ApiError("MethodNotAllowed", f"the server does not allow this method on the requested resource: {verb}")
