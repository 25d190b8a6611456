"""The agent's settings and their defaults, as plain values. They import nothing of what they configure."""
