"""`python -m bench.kubernetes` is `python -m bench kubernetes`."""

import sys

from bench.kubernetes.api_server import main

if __name__ == "__main__":
    sys.exit(main())
