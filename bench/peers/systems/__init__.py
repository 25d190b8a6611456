"""The systems that are compared. `system.System` is what the rows ask of them."""
