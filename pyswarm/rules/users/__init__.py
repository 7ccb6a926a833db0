"""Users: their roles, single sign-on and contexts, and the labels that each role may set."""
