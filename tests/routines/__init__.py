"""Real applications go through a team's routines, and visitors judge the result: `make routines`."""
