"""The logic of `steer volume`: `listing` compares the store with the nodes' disks, `recovery` resolves the
differences.
"""
