"""Services and jobs: their updates, schedules, replica counts and convergence."""
