"""Keeps a record of each problem for 30 days, long after its events and its history are gone (ADR 044).

    record      what is stored, and where
    signs       reads from the health of objects what is wrong, and with which workload or node
    episodes    decides when a problem starts, ends and repeats, and when its record is written. Pure.
    past        reads short failures, and the change before a problem, from the history
    bounds      decides which records make room for a new one. Pure.
    survey      one look at a namespace
    recorder    the leader's task

`control/steersman_control/api/reads/problems.py` lists the records.

A crash loop, a failed image pull, a failed pod or Job, an OOM kill, a crash after a minute of work, and a node that is
lost or has rebooted are recorded at once. Everything else is recorded after 45 seconds, because it also happens briefly
in rollouts.

A problem ends when its object recovers or is deleted, and that of a failed Job with the Job. The record shows the end
about 10 seconds later, or up to 5 minutes later if the object flaps or is still starting. It repeats if the same object
fails for a reason that its record has, and no other user has changed it. Each failed run of a CronJob counts.

A record names the last change to the object, or to one that it names, such as a ConfigMap. That change must be in the
history when the problem starts. A change that came while the object was failing in the same way is not named.

Nothing is recorded while the control plane is down. A problem that ends in that time gets a late end.
"""
