"""Convergence of services to their specs: measuring it (`progress`), waiting for it (`wait`), and deciding when to stop
waiting (`deadline`)."""
