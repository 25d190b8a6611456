"""Checks and copies the data that a project already has, before `up` creates its claims.

    intake.py      the two steps that `up` calls
    _needs.py      what one `up` needs to know of each claim
    _asking.py     asks the nodes
    _verdict.py    decides from their answers what is copied, and what is refused
    _placing.py    chooses the node of each copy
    _filling.py    gives a new claim its files, all or nothing
    _localfiles.py reads a directory of this machine

A service never starts on an empty volume while its data exists somewhere that `up` can see, or cannot rule out.
"""
