"""`steer drill`: a fault for a bounded time, while the promises of a cluster are watched.

command ─► run ─► drills: what goes wrong, on which hosts ─► hosts (a lab's), machines (by SSH)
             ├─► applications: what runs meanwhile
             ├─► requests, watchers: what became of it
             └─► verdict: which promises were kept
"""
