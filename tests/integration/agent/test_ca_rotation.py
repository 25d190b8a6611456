"""An agent follows the steps of a CA rotation. `tests/e2e/cluster/test_ca_rotation.py` rotates the CA of a whole lab."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from steersman_control.ca.certificates import CertificateAuthority
from steersman_node.controlplane import credentials


async def test_an_agent_renews_when_the_leader_trusts_other_cas_and_still_knows_its_ca_hash(
    plane: Any, host: Any, until: Any
) -> None:
    control = host.agent.parts.control
    await until(lambda: control.connected)
    former, _ = CertificateAuthority.create(plane.clock, "former")
    host.enrolment.identity = before = replace(host.identity, ca=former.certificate_pem + host.identity.ca)
    control.ca_pem = plane.authority.certificate_pem

    await host.enrolment.renew_if_due(control)
    renewed = host.enrolment.identity
    assert renewed.key != before.key
    assert renewed.ca == plane.authority.certificate_pem
    assert credentials.is_of_cluster(renewed, former.hash)

    await host.enrolment.renew_if_due(control)
    assert host.enrolment.identity == renewed
