"""The calls of the API, each written once as a generator of requests."""
