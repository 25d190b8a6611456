"""The implementation of `steer backup`. restic runs on the user's machine, and all data reaches it through the API.

Each entry imports only from those below it.

leaderjobs.py the leader's child process, for scheduled backups and recoveries
noderecovery/ restores a dead node's claims on other nodes, in the leader
restoring/    restores objects and data
saving/       makes a backup
pruning/      deletes old backups
verifying/    reads backups back
fetching/     lists and fetches single files
salvaging/    reads what is left of a damaged backup
contents/     what backups consist of, and which copies they have
repository/   runs restic
"""
