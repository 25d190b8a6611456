"""Whom a webhook's caBundle trusts."""

from __future__ import annotations

import base64
import datetime as dt
import ssl
from contextlib import suppress
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman_control.api.webhooks.client import _trusting

HOST = "judge.hooks.svc"
Issued = tuple[x509.Certificate, ec.EllipticCurvePrivateKey]


def issue(name: str, issuer: Issued | None, *, authority: bool) -> Issued:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    start = dt.datetime(2020, 1, 1, tzinfo=dt.UTC)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer[0].subject if issuer else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + dt.timedelta(days=36_500))
        .add_extension(x509.BasicConstraints(ca=authority, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    )
    return builder.sign(issuer[1] if issuer else key, hashes.SHA256()), key


def pem(issued: Issued) -> bytes:
    return issued[0].public_bytes(serialization.Encoding.PEM)


def test_an_intermediate_authority_without_key_identifiers_is_trusted_by_itself(tmp_path: Path, monkeypatch) -> None:
    def as_in_python_3_13(create=ssl.create_default_context, **options) -> ssl.SSLContext:
        context = create(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    intermediate = issue("intermediate", issue("root", None, authority=True), authority=True)
    leaf = issue(HOST, intermediate, authority=False)
    private = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    (tmp_path / "leaf.pem").write_bytes(pem(leaf) + leaf[1].private_bytes(serialization.Encoding.PEM, *private))
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(tmp_path / "leaf.pem")
    trusting = _trusting(base64.b64encode("# Zwischenstück\n".encode() + pem(intermediate)).decode())
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = trusting.wrap_bio(down, up, server_hostname=HOST)
    server = serving.wrap_bio(up, down, server_side=True)
    for side in (client, server, client, server):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert client.getpeercert()["subject"] == ((("commonName", HOST),),)
