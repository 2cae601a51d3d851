"""Controllers in the simulation: typical mistakes, their corrections, and the built-in ones."""
