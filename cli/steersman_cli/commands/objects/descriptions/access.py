"""Describes roles, their bindings, service accounts and certificate signing requests."""

from __future__ import annotations

import base64
import itertools
from contextlib import suppress
from typing import Final

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import (
    Describer,
    Page,
    go_value,
    heading,
    long_time,
)
from steersman_common.text.durations import human_duration


def describe_role(page: Page, document: Document) -> None:
    verbs: dict[tuple[str, str, str], list[str]] = {}  # resource, URL and name -> verbs
    for rule in document.get("rules") or ():
        keys = [("", url, "") for url in rule.get("nonResourceURLs") or ()]
        for group, resource, name in itertools.product(
            rule.get("apiGroups") or (), rule.get("resources") or (), rule.get("resourceNames") or [""]
        ):
            plural, slash, subresource = resource.partition("/")
            keys.append((f"{plural}.{group}{slash}{subresource}" if group else resource, "", name))
        for key in keys:
            verbs.setdefault(key, []).extend(rule["verbs"])
    rows = [
        [resource, f"[{url}]", f"[{name}]", go_value(list(dict.fromkeys(allowed)))]
        for (resource, url, name), allowed in sorted(verbs.items(), key=lambda item: (not item[0][0], item[0]))
    ]
    heading(page, document)
    page.text("PolicyRule:")
    page.table(["Resources", "Non-Resource URLs", "Resource Names", "Verbs"], rows)


def describe_binding(page: Page, document: Document) -> None:
    heading(page, document)
    page.text("Role:")
    page.put("Kind", document["roleRef"]["kind"], level=1)
    page.put("Name", document["roleRef"]["name"], level=1)
    page.text("Subjects:")
    rows = [[each["kind"], each["name"], each.get("namespace", "")] for each in document.get("subjects") or ()]
    page.table(["Kind", "Name", "Namespace"], rows)


def describe_service_account(page: Page, document: Document) -> None:
    heading(page, document)
    for title, field in (("Image pull secrets", "imagePullSecrets"), ("Mountable secrets", "secrets")):
        page.put(title, [secret.get("name", "") for secret in document.get(field) or ()] or ["<none>"])


def describe_signing_request(page: Page, document: Document) -> None:
    spec = document["spec"]
    status = document.get("status", {})
    states = [condition["type"] for condition in status.get("conditions") or ()] or ["Pending"]
    if status.get("certificate"):
        states.append("Issued")
    heading(page, document)
    page.put("CreationTimestamp", long_time(document["metadata"].get("creationTimestamp")))
    page.put("Requesting User", spec.get("username", ""))
    page.put("Signer", spec["signerName"])
    if seconds := spec.get("expirationSeconds"):
        page.put("Requested Duration", human_duration(seconds))
    page.put("Status", ",".join(states))
    _subject_lines(page, spec["request"])


def _subject_lines(page: Page, encoded_request: str) -> None:
    """Show whom the certificate would identify, which an approver must check."""
    from cryptography import x509  # noqa: PLC0415 - slow to import

    try:
        request = x509.load_pem_x509_csr(base64.b64decode(encoded_request))
    except ValueError as error:
        page.put("Subject", f"<cannot be parsed: {error}>")
        return
    page.text("Subject:")
    for title, oid in (
        ("Common Name", x509.NameOID.COMMON_NAME),
        ("Serial Number", x509.NameOID.SERIAL_NUMBER),
        ("Organization", x509.NameOID.ORGANIZATION_NAME),
        ("Organizational Unit", x509.NameOID.ORGANIZATIONAL_UNIT_NAME),
        ("Country", x509.NameOID.COUNTRY_NAME),
        ("Locality", x509.NameOID.LOCALITY_NAME),
        ("Province", x509.NameOID.STATE_OR_PROVINCE_NAME),
    ):
        page.optional(title, [str(each.value) for each in request.subject.get_attributes_for_oid(oid)], level=1)
    with suppress(x509.ExtensionNotFound):
        names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        page.text("Subject Alternative Names:")
        for title, kind in (
            ("DNS Names", x509.DNSName),
            ("Email Addresses", x509.RFC822Name),
            ("URIs", x509.UniformResourceIdentifier),
            ("IP Addresses", x509.IPAddress),
        ):
            page.optional(title, [str(name.value) for name in names if isinstance(name, kind)], level=1)


DESCRIBERS: Final[dict[str, Describer]] = {
    "CertificateSigningRequest": describe_signing_request,
    "ClusterRole": describe_role,
    "ClusterRoleBinding": describe_binding,
    "Role": describe_role,
    "RoleBinding": describe_binding,
    "ServiceAccount": describe_service_account,
}
