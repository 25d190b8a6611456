"""Keeps a record of each problem for 30 days, long after its events and its history are gone (ADR 044).

    record      what is stored, and where
    signs       reads from the health of objects what is wrong, and with which workload or node
    episodes    decides when a problem starts, ends and repeats, and when its record is written. Pure.
    past        reads short failures, and the change before a problem, from the history
    bounds      decides which records make room for a new one. Pure.
    survey      one look at a namespace
    recorder    the leader's task

`control/api/reads/problems.py` lists the records.
"""
