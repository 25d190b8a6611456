"""The dashboards' contents. Each starts with whether anything is wrong, then shows where, and then why."""
