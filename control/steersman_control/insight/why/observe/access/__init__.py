"""Requests that the API rejects: RBAC, quotas, policies and webhooks."""
