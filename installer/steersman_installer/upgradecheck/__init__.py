"""Finds what an upgrade to this release, or a rollback from it, would change for a cluster's applications.

The checks use only what the previous release serves. To add one, write a function in a module for its subject, and
add a row to `table` or, for a rollback, to `downgrade`.
"""
