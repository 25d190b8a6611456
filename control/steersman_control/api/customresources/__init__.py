"""Custom resources in a running cluster.

Every member serves them (`serving`). The leader accepts and cleans up their definitions (`controller`).
"""
