// KVWire converts between bytes and messages of the native protocol (proto/PROTOCOL.md). A frame is a 16-byte header
// followed by a protobuf payload. The module does no I/O, so real sockets, fuzzers and the simulation drive the same
// code.
//
// Start with `ServerConnection`, which turns input into batches for a `RequestHandler`. The message types in Generated/
// come from the files in proto/.
