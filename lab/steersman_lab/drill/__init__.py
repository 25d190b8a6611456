"""`steer drill`: injects a fault for a limited time, and checks that the cluster keeps its promises.

command ─► run ─► drills: the faults and their targets ─► hosts (in a lab), machines (over SSH)
             ├─► applications: the test workloads
             ├─► requests, watchers: measurements during the fault
             └─► verdict: the results
"""
