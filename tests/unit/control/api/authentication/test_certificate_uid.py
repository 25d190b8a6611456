"""A client certificate can name its holder's UID."""

import datetime as dt

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman_control.ca.identity import holder_of


def test_the_uid_comes_from_kubernetes_attribute_in_the_subject():
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name.from_rfc4514_string("CN=ann,1.3.6.1.4.1.57683.2=u-7")
    start = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, start, start + dt.timedelta(days=1))
    holder = holder_of(builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
    assert (holder.user, holder.uid) == ("ann", "u-7")
