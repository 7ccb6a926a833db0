"""The client side of an image build: packing the context and submitting it to a node."""
