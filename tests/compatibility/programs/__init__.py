"""Programs as users wrote them for a release: subclasses, wrappers and pipelines.

Comparing signatures does not find what breaks these. Each file passes on the release that it is
named for, so it imports nothing from `tests`, and nothing that this release lacks.
`python -m tests.compatibility.programs` checks that; run it when you add a program.
"""
