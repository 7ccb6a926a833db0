"""Stacks: deploying and removing all members at once, and their variables, keys, previews and notes."""
