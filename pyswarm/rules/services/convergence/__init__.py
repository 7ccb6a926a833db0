"""Convergence of services to their specs: how far it is (`progress`), what prevents it (`causes`), and when to stop
waiting (`deadline`). `pyswarm.remote.wait` does the waiting."""
