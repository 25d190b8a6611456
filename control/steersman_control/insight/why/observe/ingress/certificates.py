"""Explains TLS problems of Ingresses and Gateways: invalid certificates, and pending or failed ACME orders."""

from __future__ import annotations

import dataclasses
import datetime as dt
from typing import Final

from msgspec.structs import replace

from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.types import Ingress, Secret
from steersman_common.nodes.inspections import Certificate
from steersman_common.text.shell import shell_command
from steersman_control.ingress.acme.awaited import is_automatic
from steersman_control.insight.health.certificates import Case, Fault
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, finding_of, listed, waiting, wrong
from steersman_control.insight.why.fixes import Advice, Remedy

INVALID: Final = "has no valid TLS certificate"


def is_invalid(fault: Explanation) -> bool:
    """Whether a fault is that clients would reject the certificate."""
    return fault.cause.code in (
        "no-certificate",
        "tls-secret-not-found",
        "certificate-unusable",
        "certificate-expired",
        "certificate-not-yet-valid",
        "certificate-wrong-host",
    )


def of_automatic(ingress: Ingress, fault: Explanation) -> Explanation:
    """Correct the advice for a host without a certificate, if its Ingress asks for an automatic one."""
    if fault.cause.code != "no-certificate" or not is_automatic(ingress):
        return fault
    for entry in ingress.spec.tls:
        if entry.secret_name and fault.cause.facts["host"] in entry.hosts:
            remedy = (
                "if the cluster has no ACME CA, start the members with --acme-email (docs/guides/https.md), "
                f"or store your own certificate in Secret {entry.secret_name}"
            )
            return dataclasses.replace(fault, remedy=remedy)
    return fault


def explain(view: View, namespace: str, fault: Fault) -> Explanation:
    """Explain what health has found in a TLS Secret, or in its order."""
    name = fault.secret
    if fault.order is not None and fault.case is Case.ORDERED:
        state = f"is waiting for the certificate in Secret {name}"
        return waiting(state, Cause("certificate-ordered")).behind(state, finding_of(fault.order))
    if fault.order is not None:
        state = f"cannot {'update' if view.get(Secret, namespace, name) else 'get'} the certificate in Secret {name}"
        remedy = "correct what the order's error reports, and the cluster tries again by itself (docs/guides/https.md)"
        cause = Cause("certificate-order-failed", "the order fails for {message}", message=fault.order.message)
        return wrong(state, cause, remedy)
    stored = Certificate(f"{namespace}/{name}", exists=fault.case is not Case.MISSING)
    if fault.certificate is not None and fault.case is Case.NOT_RENEWED:
        state = f"has a certificate that is valid only until {rfc3339(fault.certificate.not_after)}"
        remedy = "check that every member runs with --acme-email"
        cause = Cause("certificate-not-renewed", "{object} was not renewed", object=Ref("Secret", namespace, name))
        return Explanation(grade=Grade.DEGRADED, state=state, cause=cause, remedy=remedy)
    if fault.certificate is not None:
        validity = fault.certificate
        stored = replace(stored, usable=True, not_before=validity.not_before, not_after=validity.not_after)
    guide = Finding(text="docs/guides/https.md explains when the cluster obtains a certificate itself")
    return presented(view, stored, "", namespace, view.now).behind(
        INVALID if stored.exists else "has no TLS certificate", guide
    )


def presented(view: View, certificate: Certificate, host: str, namespace: str, now: dt.datetime) -> Explanation:
    """Check whether clients would accept the proxy's certificate for a host. A FINE result has a finding."""
    secret_namespace, _, name = certificate.secret.partition("/")
    visible = secret_namespace == namespace or view.get(Secret, secret_namespace, name) is not None
    secret = f"Secret {name}" if visible else "a Secret of another namespace"
    subject = f"the certificate in {secret}"
    command = shell_command("steer create secret tls {} -n {} --cert FILE --key FILE", name, secret_namespace)
    renew: Remedy = (
        Advice("replace it", f"{command} --dry-run=client -o yaml | steer apply -f -", secret_namespace)
        if visible
        else "ask the Secret's owner to replace it"
    )
    remedy: Remedy
    if not certificate.secret:
        cause = Cause(
            "no-certificate", "no certificate is configured for {host}, so clients get a self-signed one", host=host
        )
        remedy = "list the host and a Secret in the TLS settings"
        return Explanation(grade=Grade.DEGRADED, state=INVALID, cause=cause, remedy=remedy)
    if not certificate.exists:
        cause = Cause("tls-secret-not-found", "{secret} does not exist", secret=secret)
        if visible:
            cause = cause.wrapped("{cause} in namespace {namespace}", namespace=secret_namespace)
            cause = cause.about(Ref("Secret", secret_namespace, name))
        remedy = Advice("create it", command, secret_namespace) if visible else "ask its owner to create it"
    elif not certificate.usable or certificate.not_before is None or certificate.not_after is None:
        cause = Cause(
            "certificate-unusable",
            "{secret} has no certificate with a matching key (RSA of 2048 bits or more, or ECDSA)",
            secret=secret,
        )
        remedy = renew
    elif certificate.not_after < now:
        cause = Cause(
            "certificate-expired",
            "the certificate in {secret} expired on {not_after}",
            secret=secret,
            not_after=rfc3339(certificate.not_after),
        )
        remedy = renew
    elif certificate.not_before > now:
        cause = Cause(
            "certificate-not-yet-valid",
            "the certificate in {secret} is not valid before {not_before}",
            secret=secret,
            not_before=rfc3339(certificate.not_before),
        )
        remedy = renew
    elif not certificate.names:
        cause = Cause(
            "certificate-wrong-host",
            "the certificate in {secret} has no subject alternative names, and clients ignore its common name",
            secret=secret,
        )
        remedy = renew
    elif not certificate.covers(host):
        cause = Cause(
            "certificate-wrong-host",
            "the certificate in {secret} is valid only for {names}, not for {host}",
            secret=secret,
            names=listed(certificate.names),
            host=host,
        )
        remedy = renew
    else:
        trust = "it is self-signed" if certificate.self_signed else "whether clients trust its CA was not checked"
        text = f"TLS: {subject} is valid for {host} until {rfc3339(certificate.not_after)} ({trust})"
        return Explanation(grade=Grade.FINE, state="", findings=(Finding(text=text),))
    return wrong(INVALID, cause, remedy)
