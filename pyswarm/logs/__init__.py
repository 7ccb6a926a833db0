"""Container logs in transit: batches, line formatting and resume positions."""
