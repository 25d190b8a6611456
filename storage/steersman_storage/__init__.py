"""Operations on a cluster's data through its API: backups and volumes. Private.

`steer`, the leader's child processes, the installer and labs all use this package. It never imports the command line.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
