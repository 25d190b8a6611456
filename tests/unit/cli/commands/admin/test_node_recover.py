"""What the plan of `steer node recover` says about lost writes, and what it asks."""

from steersman_cli.commands.admin.node import Plan, _plan_lines, _question

CLAIM = Plan.Claim(name="shop/db", action="Restore", node="n2", backup_time="2020-01-01T00:00:00Z", failover_copy=True)


def test_lost_writes_end_at_the_last_contact_and_not_now():
    text = "\n".join(_plan_lines(Plan(claims=[CLAIM], last_contact="2020-01-01T00:00:17.200000Z")))
    assert "about 17s" in text
    assert "later writes are lost too" in text


def test_without_a_last_contact_the_plan_has_the_copys_time():
    """A member of 0.8.0 sends none."""
    assert "since 2020-01-01T00:00:00Z" in "\n".join(_plan_lines(Plan(claims=[CLAIM])))


def test_nobody_is_asked_to_switch_off_a_node_that_has_only_lost_a_disk():
    assert "switched off" not in _question("n1", Plan(claims=[CLAIM], node_is_running=True))
    assert "switched off" in _question("n1", Plan(claims=[CLAIM]))
