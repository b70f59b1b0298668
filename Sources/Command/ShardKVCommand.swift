// ShardKVCommand is the `shardkv` program: the server, the client commands and the operator's tools in one binary. A
// command parses its options, calls the other modules and prints the result.
//
// `RootCommand` lists all commands.
