"""Access to the host's files, mounts, programs and system calls."""
