"""Sets up the machine that `steer` runs on. The lab and the installer share this code."""
