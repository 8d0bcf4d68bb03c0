"""The messages of kv.proto. `clients/python/generate` writes them."""
