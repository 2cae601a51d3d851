"""Images, registries and pod networks for tests that run containers."""
