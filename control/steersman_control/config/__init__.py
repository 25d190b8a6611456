"""A member's settings: its flags, the security profiles, and the defaults that depend on the host."""
