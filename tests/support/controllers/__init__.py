"""Fake API servers, objects and simulations for tests of controllers and the scheduler."""
