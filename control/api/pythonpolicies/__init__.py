"""Policies, controllers and scheduler plug-ins that users bring as Python files (`steersman.policies`).

Each file is an object of the kind PythonPolicy, and runs in a process of its own (`process.py`,
`steersman.policyworker`), which may be slow, large or wrong without harm: one that fails three times in a row is switched
off, and its status says why.

    definition.py    the kind
    process.py       one file's process
    admission.py     functions that refuse or change writes
    controllers.py   functions that make objects beside others
    extender.py      functions that keep pods off nodes, or rate these
"""
