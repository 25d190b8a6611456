"""What a long-running process needs: its event loop, logs, limits, memory and temporary files."""
