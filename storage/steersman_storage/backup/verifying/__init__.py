"""Checks that backups can be read.

verification.py    reads backups back
repositorycheck.py checks the repository's structure, and says how to repair it
rotation.py        verifies a scheduled backup: new data, and the rest in turns
turns.py           decides which turns are due
ledger.py          records what has been verified, and when
"""
