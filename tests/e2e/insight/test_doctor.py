"""`steer doctor` raises no false alarm on a lab that works, and the lab's agents have checked their hosts."""

import json

from tests.e2e.raised import Lab, eventually


def test_a_working_lab_has_no_errors(lab: Lab) -> None:
    def checked() -> bool:
        events = json.loads(
            lab.steer("get", "events", "-n", "default", "--field-selector=reason=HostChecked", "-o", "json")
        )
        return {event["involvedObject"]["name"] for event in events["items"]} >= set(lab.nodes)

    eventually(checked, "every agent has checked its host")
    report = json.loads(lab.steer("doctor", "-o", "json"))
    passed = {finding["check"] for finding in report["findings"] if finding["status"] == "ok"}
    assert {"runtime", "certificates", "connection", "members", "nodes"} <= passed
