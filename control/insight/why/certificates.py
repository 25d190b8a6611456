"""Explains TLS problems of Ingresses and Gateways: invalid certificates, and pending or failed ACME orders."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from control.ingress.acme.secrets import URGENT_AT, certificate_in, is_foreign
from control.ingress.acme.settings import FAILED, ISSUED, ORDERED
from control.insight.why.explanation import Explanation, Grade, listed, wrong
from control.insight.why.fixes import Advice, Remedy
from control.insight.why.view import View
from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.types import Event, Secret
from steersman_common.inspections import Certificate
from steersman_common.shell import shell_command

MESSAGE: Final = re.compile(r"Secret (\S+): (.*)", re.DOTALL)
INVALID: Final = "has no valid TLS certificate"


def latest_events(view: View, namespace: str, uid: str) -> dict[str, tuple[Event, str]]:
    """Map the name of each of an object's TLS Secrets to the ACME issuer's latest event and its text."""
    latest: dict[str, tuple[Event, str]] = {}
    for event in view.events(uid, namespace):
        if event.reason in (ORDERED, ISSUED, FAILED) and (match := MESSAGE.search(event.message)):
            latest[match[1]] = event, match[2]
    return latest


def examine(view: View, namespace: str, uid: str) -> Iterator[Explanation]:
    """Explain pending and failed certificate orders. Skip Secrets that the issuer no longer manages."""
    for name, (event, text) in latest_events(view, namespace, uid).items():
        secret = view.get(Secret, namespace, name)
        if event.reason == ISSUED or is_foreign(secret):
            continue
        if event.reason == ORDERED:
            state, cause = f"is waiting for the certificate in Secret {name}", f"the cluster is {text}"
            yield Explanation(grade=Grade.WAITING, state=state, cause=cause)
        else:
            verb = "get" if secret is None else "update"
            yield wrong(
                f"cannot {verb} the certificate in Secret {name}",
                text,
                "fix that, and the cluster will retry (docs/guides/https.md)",
            )


def overdue(view: View, namespace: str, name: str) -> Iterator[Explanation]:
    """Explain an automatic certificate whose renewal is overdue."""
    secret = view.get(Secret, namespace, name)
    certificate = None if is_foreign(secret) else certificate_in(secret)
    if certificate is not None and certificate.at(URGENT_AT) < view.tls_time:
        state = f"has a certificate that is valid only until {rfc3339(certificate.not_after)}"
        remedy = "check that every member runs with --acme-email"
        yield Explanation(grade=Grade.DEGRADED, state=state, cause=f"Secret {name} was not renewed", remedy=remedy)


def presented(view: View, certificate: Certificate, host: str, namespace: str) -> Explanation:
    """Check whether clients would accept the proxy's certificate for a host. A FINE result has a finding."""
    secret_namespace, _, name = certificate.secret.partition("/")
    visible = secret_namespace == namespace or view.get(Secret, secret_namespace, name) is not None
    secret = f"Secret {name}" if visible else "a Secret of another namespace"
    subject = f"the certificate in {secret}"
    command = shell_command("steer create secret tls {} -n {} --cert FILE --key FILE", name, secret_namespace)
    renew: Remedy = (
        Advice("replace it", f"{command} --dry-run=client -o yaml | steer apply -f -", secret_namespace)
        if visible
        else ""
    )
    remedy: Remedy
    if not certificate.secret:
        cause, remedy = f"no certificate is configured for {host}", "list the host and a Secret in the TLS settings"
        cause += ", so clients get a self-signed one"
        return Explanation(grade=Grade.DEGRADED, state=INVALID, cause=cause, remedy=remedy)
    if not certificate.exists:
        cause = f"{secret} does not exist" + (f" in namespace {secret_namespace}" if visible else "")
        remedy = Advice("create it", command, secret_namespace) if visible else ""
    elif not certificate.usable or certificate.not_before is None or certificate.not_after is None:
        cause, remedy = f"{secret} has no certificate with a matching key (RSA of 2048 bits or more, or ECDSA)", renew
    elif certificate.not_after < view.tls_time:
        cause, remedy = f"{subject} expired on {rfc3339(certificate.not_after)}", renew
    elif certificate.not_before > view.tls_time:
        cause, remedy = f"{subject} is not valid before {rfc3339(certificate.not_before)}", renew
    elif not certificate.names:
        cause, remedy = f"{subject} has no subject alternative names, and clients ignore its common name", renew
    elif not certificate.covers(host):
        cause, remedy = f"{subject} is valid only for {listed(certificate.names)}, not for {host}", renew
    else:
        trust = "it is self-signed" if certificate.self_signed else "whether clients trust its CA was not checked"
        text = f"TLS: {subject} is valid for {host} until {rfc3339(certificate.not_after)} ({trust})"
        return Explanation(grade=Grade.FINE, state="", findings=(Finding(text=text),))
    return wrong(INVALID, cause, remedy)
