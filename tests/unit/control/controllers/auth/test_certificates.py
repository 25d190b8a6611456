"""Certificate requests: who is approved by rule, what is signed, what is forgotten."""

from __future__ import annotations

import base64
import datetime as dt
from typing import Any
from unittest.mock import Mock

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from steersman._reconciliation.intents import Delete, Patch, UpdateStatus
from steersman.clock import ManualClock, parse_time, rfc3339
from steersman_common.wellknown import CLIENT_SIGNER, KUBELET_CLIENT_SIGNER, KUBELET_SERVING_SIGNER
from steersman_control.ca.certificates import CertificateAuthority, CertificateError, RequestedSubject
from steersman_control.controllers.auth.certificates import (
    CertificateController,
    CertificateSigningRequest,
    Options,
    View,
    _remaining_s,
    problem_of,
    reconcile,
)

NODE = RequestedSubject(("system:node:n",), ("system:nodes",))
SIGNING = ("digital signature", "key encipherment")


def request(*conditions: str, at: dt.datetime, **spec: Any) -> CertificateSigningRequest:
    timestamp = rfc3339(at)
    documents = [{"type": kind, "status": "True", "lastUpdateTime": timestamp} for kind in conditions]
    return CertificateSigningRequest.from_dict(
        {
            "metadata": {"name": "r", "uid": "u", "creationTimestamp": timestamp},
            "spec": spec,
            "status": {"conditions": documents},
        }
    )


@pytest.mark.parametrize(
    ("signer", "subject", "usages", "words"),
    [
        (CLIENT_SIGNER, RequestedSubject(("jane",)), ("client auth",), ""),
        (CLIENT_SIGNER, RequestedSubject(("jane",)), ("server auth",), "usages did not match"),
        (KUBELET_CLIENT_SIGNER, NODE, (*SIGNING, "client auth"), ""),
        (
            KUBELET_CLIENT_SIGNER,
            RequestedSubject(("jane",), ("system:nodes",)),
            (*SIGNING, "client auth"),
            "common name",
        ),
        (
            KUBELET_CLIENT_SIGNER,
            RequestedSubject(("system:node:n",), ("system:nodes", "dev")),
            ("client auth",),
            "organization",
        ),
        (
            KUBELET_CLIENT_SIGNER,
            RequestedSubject(NODE.common_names, NODE.organisations, ("a",)),
            (*SIGNING, "client auth"),
            "names a",
        ),
        (KUBELET_SERVING_SIGNER, NODE, (*SIGNING, "server auth"), "at least one DNS name"),
        (
            KUBELET_SERVING_SIGNER,
            RequestedSubject(NODE.common_names, NODE.organisations, ("10.0.0.1",)),
            (*SIGNING, "server auth"),
            "",
        ),
        (
            KUBELET_SERVING_SIGNER,
            RequestedSubject(NODE.common_names, NODE.organisations, ("a",), ("a@b",)),
            SIGNING,
            "names a@b",
        ),
    ],
)
def test_each_signer_has_its_rules(signer: str, subject: RequestedSubject, usages: Any, words: str) -> None:
    problem = problem_of(signer, subject, usages)
    assert words in problem
    assert bool(words) == bool(problem)


def test_approval_signature_and_failure_are_written(now: Any) -> None:
    pending, approved = request(at=now), request("Approved", at=now)
    (patch,) = reconcile(View(pending, allowed="by rule"), now).intents
    assert isinstance(patch, Patch)
    assert patch.subresource == "approval"
    (signed,) = reconcile(View(approved, certificate=b"pem"), now).intents
    assert isinstance(signed, UpdateStatus)
    assert base64.b64decode(signed.status["certificate"]) == b"pem"
    (failed,) = reconcile(View(approved, problem="no"), now).intents
    assert [c["type"] for c in failed.status["conditions"]] == ["Approved", "Failed"]
    assert reconcile(View(pending), now).intents == ()


def test_requests_are_forgotten_an_hour_after_they_were_decided_or_a_day_after_they_came(now: Any) -> None:
    for conditions, hours in (("Approved",), 1), (("Denied",), 1), ((), 24):
        held = request(*conditions, at=now)
        before = reconcile(View(held), now + dt.timedelta(hours=hours, seconds=-1))
        assert before.intents == ()
        assert before.requeue_after == pytest.approx(2.0)
        (gone,) = reconcile(View(held), now + dt.timedelta(hours=hours)).intents
        assert isinstance(gone, Delete)


def csr(common_name: str, *organisations: str) -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, one) for one in organisations]
    name = x509.Name([*subject, x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    names = x509.SubjectAlternativeName([x509.DNSName("n.example.org")])
    built = x509.CertificateSigningRequestBuilder().subject_name(name).add_extension(names, critical=False)
    return built.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def test_what_is_signed_has_what_was_asked_and_no_more() -> None:
    clock = ManualClock()
    authority, _ = CertificateAuthority.create(clock)
    signed = x509.load_pem_x509_certificate(
        authority.sign_request(csr("n", "o"), ["digital signature", "server auth"], dt.timedelta(hours=1))
    )
    assert signed.subject.rfc4514_string() == "CN=n,O=o"
    assert signed.not_valid_after_utc == clock.now() + dt.timedelta(hours=1)
    usage = signed.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usage) == [ExtendedKeyUsageOID.SERVER_AUTH]
    assert signed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value[0].value == "n.example.org"
    assert not signed.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    with pytest.raises(CertificateError, match="unsupported usages: cert sign"):
        authority.sign_request(csr("n"), ["cert sign"], dt.timedelta(hours=1))


class Cache:
    def __init__(self, held: CertificateSigningRequest) -> None:
        self.held = held

    def get(self, _namespace: str, _name: str) -> CertificateSigningRequest:
        return self.held


class Client:
    """Answers access reviews; notes them."""

    def __init__(self, *allowed: str) -> None:
        self.allowed = allowed
        self.reviews: list[str] = []

    async def create(self, review: Any) -> Any:
        subresource = review["spec"]["resourceAttributes"]["subresource"]
        self.reviews.append(subresource)
        return {"status": {"allowed": subresource in self.allowed}}


@pytest.mark.parametrize(
    ("user", "allowed", "reviews", "approved"),
    [
        ("system:bootstrap:abcdef", ("nodeclient",), ["nodeclient"], True),
        ("system:node:n", ("selfnodeclient",), ["selfnodeclient"], True),
        ("system:node:other", (), ["nodeclient"], False),
    ],
)
async def test_a_nodes_request_is_approved_for_who_may_ask(
    user: str, allowed: Any, reviews: Any, approved: bool, now: Any
) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    name = [
        x509.NameAttribute(NameOID.ORGANIZATION_NAME, "system:nodes"),
        x509.NameAttribute(NameOID.COMMON_NAME, "system:node:n"),
    ]
    built = x509.CertificateSigningRequestBuilder().subject_name(x509.Name(name)).sign(key, hashes.SHA256())
    encoded = base64.b64encode(built.public_bytes(serialization.Encoding.PEM)).decode()
    held = request(
        at=now, request=encoded, signerName=KUBELET_CLIENT_SIGNER, usages=[*SIGNING, "client auth"], username=user
    )
    client = Client(*allowed)
    context = Mock(client=client, cache=lambda _: Cache(held))
    controller = CertificateController(context, Options(Mock()))
    view = await controller.observe("r", None)
    assert view is not None
    assert bool(view.allowed) is approved
    assert client.reviews == reviews


@pytest.mark.parametrize(("created", "is_kept"), [("2026-01-01T00:00:00Z", True), ("2030-01-01T00:00:00Z", False)])
def test_an_approval_in_the_future_expires_by_the_requests_creation(created: str, is_kept: bool) -> None:
    approval = {"type": "Approved", "status": "True", "lastUpdateTime": "2030-01-01T00:00:00Z"}
    document = {"metadata": {"creationTimestamp": created}, "status": {"conditions": [approval]}}
    remaining_s = _remaining_s(CertificateSigningRequest.from_dict(document), parse_time("2026-01-01T02:00:00Z"))
    assert (remaining_s > 0) == is_kept


def test_an_approval_by_a_slow_clock_does_not_expire_the_request() -> None:
    approval = {"type": "Approved", "status": "True", "lastUpdateTime": "2020-01-01T00:00:00Z"}
    document = {"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"}, "status": {"conditions": [approval]}}
    assert _remaining_s(CertificateSigningRequest.from_dict(document), parse_time("2026-01-01T02:00:00Z")) > 0


@pytest.mark.parametrize("is_readable", [True, False])
async def test_an_approved_request_that_breaks_its_signers_rules_is_not_signed(is_readable: bool) -> None:
    encoded = base64.b64encode(csr("admin", "system:masters") if is_readable else b"text").decode()
    spec = {"request": encoded, "signerName": KUBELET_CLIENT_SIGNER, "usages": [*SIGNING, "client auth"]}
    approved = CertificateSigningRequest.from_dict({"spec": spec, "status": {"conditions": [{"type": "Approved"}]}})
    options = Mock()
    view = await CertificateController(Mock(cache=lambda _: Cache(approved)), options).observe("r", None)
    assert ("organization is not" if is_readable else "unable to parse") in view.problem
    options.sign.assert_not_called()
