"""Back-off delays for restarts and retries. Pure.

Restarts follow the kubelet. The first restart is immediate. Later restarts wait 10 s, 20 s, … up to 5 minutes after the
container's exit. The back-off is reset once a container has run for 10 minutes. Image pulls use the same delays.
"""

from __future__ import annotations

from steersman.types.core import Container, Pod
from steersman_common.kubelet.state import Waiting
from steersman_common.text.durations import go_duration

FIRST_S = 10.0
CAP_S = 300.0
RESET_AFTER_S = 600.0  # twice the cap, as the kubelet's


def restart_delay(crashes: int) -> float:
    """Return the seconds between an exit and the next start, after `crashes` consecutive exits."""
    return 0.0 if crashes <= 1 else min(CAP_S, FIRST_S * 2.0 ** min(crashes - 2, 16))


def retry_delay(failures: int) -> float:
    """Seconds before a failed pull is tried again, after `failures` failures in a row."""
    return min(CAP_S, FIRST_S * 2.0 ** min(max(failures, 1) - 1, 16))


def setup_delay(failures: int) -> float:
    """Seconds before a sandbox, a volume or a container's configuration is tried again.

    This is shorter than for a pull: no external service is involved, and a missing object usually arrives soon.
    """
    return min(20.0, 0.5 * 2.0 ** min(max(failures, 1) - 1, 16))


def crashes_after(crashes: int, ran_s: float) -> int:
    """Return the new count of consecutive exits, after an instance exits that ran for `ran_s`."""
    return 1 if ran_s >= RESET_AFTER_S else crashes + 1


def rule_action(container: Container, exit_code: int) -> str:
    """Return the action of the container's first restart rule that matches the exit code, or "" (KEP-5307)."""
    for rule in container.restart_policy_rules:
        codes = rule.exit_codes
        if codes is not None and (exit_code in codes.values) == (codes.operator == "In"):
            return rule.action
    return ""


def restarts(container: Container, pod_policy: str, exit_code: int) -> bool:
    """Whether a container is restarted, according to its own rules and policy or else its pod's policy."""
    policy = container.restart_policy or pod_policy
    return bool(rule_action(container, exit_code)) or policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def crash_loop(pod: Pod, container: str, crashes: int) -> Waiting:
    """Return the state of a container that waits for its restart."""
    subject = f"container={container} pod={pod.name}_{pod.namespace}({pod.uid})"
    return Waiting("CrashLoopBackOff", f"back-off {go_duration(restart_delay(crashes))} restarting failed {subject}")


def crash_loop_event(pod: Pod, container: str) -> str:
    """Return the message of the event BackOff."""
    return f"Back-off restarting failed container {container} in pod {pod.name}_{pod.namespace}({pod.uid})"
