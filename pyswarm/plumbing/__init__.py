"""What any program needs: time, concurrency, text, retries and HTTP. It knows nothing about clusters."""
