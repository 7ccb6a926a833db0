"""Terminal output: tables, `inspect` formats and progress."""
