"""Docker's conventions: filters, labels, names, time formats and Go templates."""
