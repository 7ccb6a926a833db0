"""The images and volumes in a cluster backup."""
