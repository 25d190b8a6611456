"""Revoking a user and adding the user again works whatever the clock says at each step."""

import datetime as dt
from itertools import product

from steersman.clock import ManualClock
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.ca.identity import holder_of
from steersman_control.ca.users import UserRecord
from tests.support.hostclock import HostClock


def test_only_the_new_certificate_is_accepted() -> None:
    clock = HostClock(ManualClock())
    authority, _ = CertificateAuthority.create(clock)
    for issued, revoked, added in product([dt.timedelta(days).total_seconds() for days in (-100, 0, 100)], repeat=3):
        clock.ahead_s = issued
        old, unrecorded = (holder_of(authority.issue_user("ann", ()).certificate) for _ in range(2))
        clock.ahead_s = revoked
        record = UserRecord().with_certificate(old).all_revoked(clock.now())
        assert record.revokes(unrecorded.certificate)
        clock.ahead_s = added
        new = holder_of(authority.issue_user("ann", ()).certificate)
        record = record.unblocked(clock.now()).with_certificate(new)
        assert record.revokes(old.certificate)
        assert record.revokes(unrecorded.certificate) or issued > revoked
        assert not record.revokes(new.certificate)
