"""Copies a volume's data on this host, and stops its writes meanwhile.

filecopy.py  copies images and directories
imagedata.py finds the parts of an image that hold data
freezing.py  freezes file systems or pods
freezer.py   the process that does it, and always thaws them
pauses.py    records pauses, so that no probe fails for them
"""
