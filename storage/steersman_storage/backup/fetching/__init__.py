"""Gets single files out of a backup.

savedfiles.py lists and fetches the files of a copy
localfiles.py writes them to the local disk
"""
