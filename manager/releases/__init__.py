"""Stack revisions: recording each deploy, deciding its outcome, running `pre_deploy` commands, and rolling back."""
