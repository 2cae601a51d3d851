"""`python -m tests.simulation` is short for `python -m tests.simulation.members`."""

import sys

from tests.simulation.members.__main__ import SIMULATION
from tests.simulation.runner import main

if __name__ == "__main__":
    sys.exit(main(SIMULATION))
