"""Stage 2: finds the cause behind what an examiner observed, and the evidence for it. Start at `examination.py`."""
