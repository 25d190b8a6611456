"""The rules for volumes and their data: identity, copies, free space and the trash."""
