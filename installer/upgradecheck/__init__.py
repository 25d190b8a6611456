"""Finds what an upgrade to this release would change for a cluster's applications.

The checks run against older clusters, so they use only what version 0.2.0 serves. To add a check, write a function in
`workloads`, `network` or `nodes`, and add a row to `table`.
"""
