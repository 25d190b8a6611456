"""Reads what is left of a damaged backup.

salvage.py        reads a damaged copy, and says what is lost
pieces.py         gets the intact parts of a damaged archive or layer
survivors.py      finds the entries that lie outside the damaged parts
damagerecords.py  records which archives of which backups are damaged
salvagedclaims.py marks and holds a claim that lacks files
"""
