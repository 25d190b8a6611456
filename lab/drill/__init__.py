"""`steer drill`: injects a fault for a limited time, and checks that the cluster keeps its promises.

command ─► run ─► drills: what goes wrong, on which hosts ─► hosts (a lab's), machines (by SSH)
             ├─► applications: what runs meanwhile
             ├─► requests, watchers: what became of it
             └─► verdict: which promises were kept
"""
