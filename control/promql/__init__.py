"""The PromQL that users write into their autoscalers.

`annotations` says where a query is stored. `confinement` checks it, and restricts it to the autoscaler's namespace.
"""
