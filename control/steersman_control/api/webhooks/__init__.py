"""Admission webhooks and policies, and conversion webhooks: which requests they apply to, and how they are called."""
