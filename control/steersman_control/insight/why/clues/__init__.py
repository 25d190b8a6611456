"""Look-ups that all stages share: related objects, changes and their authors, errors in logs, and typos."""
