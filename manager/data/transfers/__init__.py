"""What the leader's workers share: locks, transfers between agents, and their base classes."""
