"""The parts of a member's main loop."""
