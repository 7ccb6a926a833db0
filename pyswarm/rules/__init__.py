"""The rules of orchestration that managers, agents and clients must apply alike: which tasks are wanted, up to date or
restarted, and how jobs and deploys have ended. Does no I/O."""
