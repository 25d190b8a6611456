"""Stage 3: words the result for one question (`questions.py`) or for the whole cluster (`overview.py`)."""
