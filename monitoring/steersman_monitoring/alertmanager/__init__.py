"""Notifications: the receivers that a user gives, and the configuration of Alertmanager that serves them."""
