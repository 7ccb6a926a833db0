"""Users: their passwords, sessions, contexts and single sign-on. `manager.auth` decides what they may do."""
