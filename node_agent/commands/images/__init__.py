"""Node commands for images. `handlers` gives each group of commands its image components."""
