"""Approving and signing a certificate request each need a permission on its signer."""

import pytest

from steersman import ApiError
from steersman_control.api.authorization import signers
from steersman_control.registry.kinds.certificates import CERTIFICATE_SIGNING_REQUESTS, GROUP


@pytest.mark.parametrize("granted", ["example.com/web", "example.com/*"])
@pytest.mark.parametrize(("verb", "own", "other"), [("approve", "approval", "status"), ("sign", "status", "approval")])
async def test_a_permission_covers_one_verb_and_its_signers(api, people, granted, verb, own, other):
    await people.role("signer", verb, "signers", apiGroups=[GROUP], resourceNames=[granted])
    await people.bind("signer", "ClusterRole/signer", {"kind": "User", "name": "alice"})

    def write(signer, subresource):
        old = {"metadata": {"name": "a"}, "spec": {"signerName": signer}}
        new = old | {"status": {"certificate": "eA=="}}
        api.context.require_grant(people.caller("alice"), CERTIFICATE_SIGNING_REQUESTS, new, old, subresource)

    write("example.com/web", own)
    for signer, subresource in (("example.org/web", own), ("example.com/web", other)):
        with pytest.raises(ApiError, match="user not permitted to"):
            write(signer, subresource)


@pytest.mark.parametrize(
    ("subresource", "status", "verb"),
    [
        ("approval", {}, "approve"),
        ("status", {"certificate": "eA=="}, "sign"),
        ("status", {"conditions": [{"type": "Failed", "status": "True"}]}, "sign"),
        ("status", {"conditions": []}, ""),
        ("", {"certificate": "eA=="}, ""),
    ],
)
async def test_what_needs_a_permission_on_the_signer(api, people, subresource, status, verb):
    old = {"metadata": {"name": "a"}, "spec": {"signerName": "example.com/web"}}
    refusal = signers.refusal(
        api.context.authorizer,
        people.caller("alice"),
        CERTIFICATE_SIGNING_REQUESTS,
        old | {"status": status},
        old,
        subresource,
    )
    expected = (
        'certificatesigningrequests.certificates.k8s.io "a" is forbidden: '
        f'user not permitted to {verb} requests with signerName "example.com/web"'
    )
    assert (refusal and refusal.message) == (expected if verb else None)
