"""The Control methods that deploy, roll back and preview a stack, and read its revisions."""
