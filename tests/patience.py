"""How long tests wait for what must come true: longer on a slow machine. No test promises speed by it: what is fast is
measured in `bench`.
"""

from __future__ import annotations

import os
from typing import Final

from lab.patience import noise_gauge

GAUGE = "STEERSMAN_TEST_GAUGE"  # measured once: processes that these tests start get it from their environment


os.environ.setdefault(GAUGE, f"{noise_gauge():.2f}")

# What has not come by then never will: seconds are usual, and many times as many on a slow machine, beside seven other tests.
PATIENCE_S: Final = 120.0 + 120.0 * min(float(os.environ[GAUGE]), 5.0)

# One test may have several such waits one after the other. What takes longer hangs, and is ended.
TEST_S: Final = 6 * PATIENCE_S
