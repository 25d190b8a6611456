"""Policies, controllers and scheduler plug-ins that users bring as Python files (`steersman.policies`).

Each file is an object of the kind PythonPolicy, and runs in a process of its own (`process.py`,
`steersman.policyworker`), so a slow or faulty policy cannot harm the member. A policy is never turned off: a failure
refuses the request or leaves the pod pending, and the policy's status says why.

    definition.py    the kind
    process.py       one file's process
    loaded.py        the calls that wait for that process
    status.py        the report of a recent failure
    admission.py     functions that refuse or change writes
    controllers.py   functions that create dependent objects
    extender.py      functions that filter or score nodes for the scheduler

On macOS, policies run only in tests, where they have no memory limit and ten times their time limit.
"""
