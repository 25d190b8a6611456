"""CertificateSigningRequest: what may be asked, and who writes which part of the answer."""

from __future__ import annotations

import base64
import datetime as dt
from typing import Any

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from steersman import ApiError
from steersman_control.registry import REGISTRY, Context, copy, prepare_create, prepare_update, table

CSR = REGISTRY.find(name="csr")
NOW = Context(dt.datetime(2026, 1, 1, tzinfo=dt.UTC), "uid", "abcde")


def pem(name: str = "jane") -> str:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    built = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    return base64.b64encode(built.public_bytes(serialization.Encoding.PEM)).decode()


REQUEST = pem()


def created(**spec: Any) -> dict[str, Any]:
    whole = {"request": REQUEST, "signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"], **spec}
    body = {"apiVersion": CSR.api_version, "kind": CSR.kind, "metadata": {"name": "jane"}, "spec": whole}
    document, _ = CSR.decode(msgspec.json.encode(body))
    prepare_create(CSR, document, NOW)
    document["metadata"]["resourceVersion"] = "7"
    return document


def updated(old: dict[str, Any], subresource: str, *conditions: str, certificate: str = "") -> dict[str, Any]:
    document = copy(old)
    document["spec"]["signerName"] = "evil.org/x"
    status: dict[str, Any] = {"conditions": [{"type": kind, "status": "True"} for kind in conditions]}
    if certificate:
        status["certificate"] = base64.b64encode(certificate.encode()).decode()
    document["status"] = status
    prepare_update(CSR, document, old, NOW, subresource)
    return document


def refusal(action: Any, *args: Any, **more: Any) -> str:
    with pytest.raises(ApiError) as error:
        action(*args, **more)
    assert error.value.code == 422
    return error.value.message


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"request": base64.b64encode(b"hello").decode()}, "spec.request: Invalid value"),
        ({"usages": []}, "spec.usages: Required value"),
        ({"usages": ["client auth", "client auth"]}, "spec.usages[1]: Duplicate value"),
        ({"usages": ["flying"]}, "spec.usages[0]: Unsupported value"),
        ({"signerName": "plain"}, "must be a fully qualified domain and path"),
        ({"signerName": "kubernetes.io/legacy-unknown"}, "not allowed via this API version"),
        ({"signerName": "nodots/x"}, "at least two segments"),
        ({"expirationSeconds": 599}, "less than 600 seconds"),
    ],
)
def test_what_cannot_be_signed_is_not_accepted(spec: Any, words: str) -> None:
    assert words in refusal(created, **spec)


def test_a_decision_is_the_approvers_and_the_certificate_the_signers() -> None:
    request = created()
    approved = updated(request, "approval", "Approved", certificate="ignored")
    assert approved["spec"] == request["spec"]
    assert approved["status"] == {
        "conditions": [
            {
                "type": "Approved",
                "status": "True",
                "lastUpdateTime": "2026-01-01T00:00:00Z",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }
        ]
    }
    assert 'may not add a condition of type "Approved"' in refusal(updated, request, "status", "Approved")
    assert 'may not add a condition of type "Failed"' in refusal(updated, request, "approval", "Failed")
    issued = updated(
        approved, "status", "Approved", certificate="-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----"
    )
    row = table(CSR, [issued], NOW.now)["rows"][0]["cells"]
    assert (row[2], row[5]) == ("kubernetes.io/kube-apiserver-client", "Approved,Issued")
    assert "field is immutable" in refusal(updated, issued, "status", "Approved")
    assert "must contain at least one PEM block" in refusal(updated, approved, "status", "Approved", certificate="x")


def test_a_decision_is_final() -> None:
    denied = updated(created(), "approval", "Denied")
    assert 'may not remove a condition of type "Denied"' in refusal(updated, denied, "approval")
    assert "mutually exclusive" in refusal(updated, denied, "approval", "Denied", "Approved")
    changed = updated(denied, "")
    assert changed == denied
