// KVWire converts between bytes and messages of the native protocol (proto/PROTOCOL.md). A frame is a 16-byte header
// followed by a protobuf payload. The module does no I/O, so real sockets, fuzzers and the simulation drive the same
// code.
//
// Start with `FrameHeader`. The message types in Generated/ come from proto/kv.proto. The server's half of the protocol
// is in KVMetadata.
