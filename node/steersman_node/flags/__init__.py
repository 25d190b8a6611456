"""The flags of `steer-node run`, by subject. Each module parses and validates its flags, and returns settings."""
