// KVGRPC is the server's gRPC port. It translates HTTP/2 streams into the requests of the native protocol, on the same
// event loops. The node then routes each request and checks its permissions, so generated stubs can call any server
// without knowing about shards.
//
// docs/guides/grpc.md describes its use.
