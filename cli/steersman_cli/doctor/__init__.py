"""The checks that `steer doctor` runs against a cluster.

They stop at the first step that fails. All addresses are tried in parallel, and a check that RBAC forbids is skipped.
"""
