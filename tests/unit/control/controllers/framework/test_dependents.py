from steersman_control.controllers.framework.dependents import selector_of
from steersman_control.views.kinds import CronJob


def test_a_job_that_nobody_made_is_adopted_by_no_cron_job() -> None:
    assert not selector_of(CronJob()).matches({"app": "web"})
