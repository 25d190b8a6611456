"""What members and `steer` share about backups and snapshots."""
