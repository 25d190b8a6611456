"""Read-only queries on the store: object history, explanations, undo plans and state metrics."""
