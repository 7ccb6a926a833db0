"""`pyswarm migrate`: its options, its questions and its report. `deployer.migration` does the work."""
