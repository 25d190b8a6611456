"""Back-off delays for restarts and retries. Pure.

Restarts follow the kubelet: the first is immediate, then 10 s, 20 s, … up to 5 minutes between the end of one instance
and the start of the next; an instance that ran for 10 minutes clears the count. Pulls follow the same ladder.
"""

from __future__ import annotations

from steersman.types.core import Container

FIRST_S = 10.0
CAP_S = 300.0
RESET_AFTER_S = 600.0  # twice the cap, as the kubelet's


def restart_delay(crashes: int) -> float:
    """Seconds between an end and the next start, after `crashes` ends in a row."""
    return 0.0 if crashes <= 1 else min(CAP_S, FIRST_S * 2.0 ** min(crashes - 2, 16))


def retry_delay(failures: int) -> float:
    """Seconds before a failed pull is tried again, after `failures` failures in a row."""
    return min(CAP_S, FIRST_S * 2.0 ** min(max(failures, 1) - 1, 16))


def setup_delay(failures: int) -> float:
    """Seconds before a sandbox, a volume or a container's configuration is tried again.

    Shorter than a pull's: nobody else's service is asked, and what is missing usually comes soon.
    """
    return min(20.0, 0.5 * 2.0 ** min(max(failures, 1) - 1, 16))


def crashes_after(crashes: int, ran_s: float) -> int:
    """The count of ends in a row after an instance that ran for `ran_s` ended."""
    return 1 if ran_s >= RESET_AFTER_S else crashes + 1


def rule_action(container: Container, exit_code: int) -> str:
    """The action of the container's first restart rule that matches the exit code, or "" (KEP-5307)."""
    for rule in container.restart_policy_rules:
        codes = rule.exit_codes
        if codes is not None and (exit_code in codes.values) == (codes.operator == "In"):
            return rule.action
    return ""


def restarts(container: Container, pod_policy: str, exit_code: int) -> bool:
    """Whether another instance follows: by the container's own rules and policy, else by its pod's."""
    policy = container.restart_policy or pod_policy
    return bool(rule_action(container, exit_code)) or policy == "Always" or (policy == "OnFailure" and exit_code != 0)
