"""The PromQL that users write into their autoscalers.

`annotations` says where a query is stored. `confinement` checks it, and restricts it to the autoscaler's namespace.
`history` keeps a query from reading an earlier namespace of that name. Both rewrite a query with a `printer`.
"""
