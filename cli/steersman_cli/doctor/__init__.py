"""The checks that `steer doctor` runs against a cluster.

They stop at the first step that fails. All addresses are tried in parallel, and a check that RBAC forbids is skipped.

A check's warning means that a feature does not work, or that something will fail soon. Its error means that the cluster
cannot start, be reached, run pods or deliver its alerts. The check for `--image` downloads no layers, so it cannot
detect a blocked CDN or an exhausted rate limit.
"""
