// ShardKVTesting lets applications test their code without a cluster. Its `InMemoryStore` implements the same
// `KeyValueStore` protocol as the real client.
