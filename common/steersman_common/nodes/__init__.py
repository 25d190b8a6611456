"""What agents report in their Node objects and to the members."""
