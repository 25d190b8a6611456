"""The reviews of authentication.k8s.io/v1 and authorization.k8s.io/v1, which are evaluated and never stored.

`steersman_control.api.authentication.reviews` and `steersman_control.api.authorization.reviews` answer them, through
`ApiContext.virtuals`.
"""

from __future__ import annotations

from typing import Final

from steersman_control.registry.resources import Resource

AUTHENTICATION: Final = "authentication.k8s.io"
AUTHORIZATION: Final = "authorization.k8s.io"


def _review(
    group: str,
    kind: str,
    *,
    namespaced: bool = False,
    version: str = "v1",
    definition: str = "",
    hub: Resource | None = None,
) -> Resource:
    return Resource(
        group=group,
        version=version,
        kind=kind,
        plural=f"{kind.lower()}s",
        namespaced=namespaced,
        verbs=("create",),
        virtual=True,
        definition=definition,
        hub=hub,
    )


TOKEN_REVIEWS: Final = _review(AUTHENTICATION, "TokenReview")
SELF_SUBJECT_REVIEWS: Final = _review(AUTHENTICATION, "SelfSubjectReview")
# Used by kubectl 1.27: the same schema, under the version that it had before it was stable.
OLD_SELF_SUBJECT_REVIEWS: Final = _review(
    AUTHENTICATION,
    "SelfSubjectReview",
    version="v1beta1",
    definition="io.k8s.api.authentication.v1.SelfSubjectReview",
    hub=SELF_SUBJECT_REVIEWS,
)
SUBJECT_ACCESS_REVIEWS: Final = _review(AUTHORIZATION, "SubjectAccessReview")
LOCAL_SUBJECT_ACCESS_REVIEWS: Final = _review(AUTHORIZATION, "LocalSubjectAccessReview", namespaced=True)
SELF_SUBJECT_ACCESS_REVIEWS: Final = _review(AUTHORIZATION, "SelfSubjectAccessReview")
SELF_SUBJECT_RULES_REVIEWS: Final = _review(AUTHORIZATION, "SelfSubjectRulesReview")

RESOURCES: Final = (
    TOKEN_REVIEWS,
    SELF_SUBJECT_REVIEWS,
    OLD_SELF_SUBJECT_REVIEWS,
    SUBJECT_ACCESS_REVIEWS,
    LOCAL_SUBJECT_ACCESS_REVIEWS,
    SELF_SUBJECT_ACCESS_REVIEWS,
    SELF_SUBJECT_RULES_REVIEWS,
)
