"""What every subject builds on: the state in memory, the control loop, its transactions, and the link to the agents."""
