"""Service account tokens: `tokens` signs and verifies them with the keys that `keys` reads."""
