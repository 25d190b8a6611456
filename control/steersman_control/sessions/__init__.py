"""The sessions between node agents and the control plane. They carry assignments to the nodes, status reports from them,
and clients' streams (logs, exec). A member uses them through `service.SessionService`.
"""
