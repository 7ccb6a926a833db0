"""The steps before a manager can serve: unlocking its keys, joining the Raft group, and replacing damaged data."""
