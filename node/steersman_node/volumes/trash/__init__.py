"""Keeps the data of deleted claims for a while, and erases data.

trash.py       the loop that keeps and erases trashed volumes
trashshares.py decides whose trash a full disk gives up
erasure.py     the only code on a node that destroys a user's data
"""
