"""What the plan of `steer node recover` says about lost writes, and what it asks."""

from steersman_cli.commands.admin import lostwrites
from steersman_cli.commands.admin.node import Plan, _merged, _outcome, _plan_lines, _question

CLAIM = Plan.Claim(name="shop/db", action="Restore", node="n2", backup_time="2020-01-01T00:00:00Z", failover_copy=True)


def plan_text(claim: Plan.Claim, last_contact: str = "2020-01-01T00:00:17Z") -> str:
    return "\n".join(_plan_lines(Plan(claims=[claim], last_contact=last_contact)))


def test_lost_writes_last_until_the_recovery_unless_the_machine_was_off():
    claim = Plan.Claim(lost_since=CLAIM.backup_time, lost_until="2020-01-01T08:00:01Z")
    claim.MergeFrom(CLAIM)
    row, if_already_off = (line for line in plan_text(claim).splitlines() if "shop/db" in line)
    assert "up to 9h" in row
    assert if_already_off.endswith("up to 17s")


def test_the_last_contact_that_an_older_leader_sends_gives_no_figure():
    """A member of 0.9.0 takes it from the node's Lease, so it can be a minute early."""
    text = plan_text(CLAIM)
    assert "since 2020-01-01T00:00:00Z" in text
    assert "17s" not in text


def test_a_copy_from_the_future_gives_no_figure():
    claim = Plan.Claim(action="Restore", lost_since="2020-01-01T00:05:00Z", lost_until="2020-01-01T00:01:00Z")
    assert lostwrites.amount(claim) == "since 2020-01-01T00:05:00Z"


def test_a_claim_that_starts_empty_loses_all():
    assert lostwrites.amount(Plan.Claim(action="StartEmpty")) == "all"


def test_a_backup_from_which_the_claim_does_not_descend_may_lack_all():
    claim = Plan.Claim(lost_until="2020-01-01T00:01:00Z")
    claim.MergeFrom(CLAIM)
    assert lostwrites.amount(claim) == "up to all"


def test_the_loss_is_unknown_if_the_leader_that_recovered_the_claim_recorded_none():
    """That leader may have used an older copy than the plan that was shown."""
    assert "claim shop/db has lost an unknown amount of writes" in _outcome(_merged(Plan(claims=[CLAIM]), Plan()))


def test_nobody_is_asked_to_switch_off_a_node_that_has_only_lost_a_disk():
    assert "switched off" not in _question("n1", Plan(claims=[CLAIM], node_is_running=True))
    assert "switched off" in _question("n1", Plan(claims=[CLAIM]))
