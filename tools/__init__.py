"""The scripts that set up, build and generate; the Makefile and the build backend run them."""
