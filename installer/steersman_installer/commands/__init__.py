"""The commands that the installer adds to `steer cluster`."""
