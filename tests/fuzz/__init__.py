"""Coverage-guided fuzzing of our parsers, with atheris: see "Fuzzing" in tests/README.md.

- `targets/`: the checks and their seeds. `inputs`: the form of an input, in memory and in files.
- `engine`: one process of the fuzzer; nothing else imports atheris.
- `__main__`: runs the engine, restarts it after a crash, and reports. `reach`: measures coverage.
- `findings/`: inputs that once failed. `test_replay` runs them and the seeds.
- `planted/`: a deliberate bug for each target, which tests the fuzzer itself.
"""
