"""Checks of the Linux host, run by `steer doctor`, by `steer lab up` and by a starting agent.

Each module has `read` functions, which gather facts and change nothing, and `judge` functions, which are pure. A fact
that cannot be read gives a skipped check, never an error: an error stops `steer lab up`, so it needs positive evidence.
"""
