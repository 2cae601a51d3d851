"""The former name of `python -m tests.support.clients.cache_memory`, which 0.2.0's manual gives."""

import runpy

if __name__ == "__main__":
    runpy.run_module("tests.support.clients.cache_memory", run_name="__main__")
