// KVServerProtocol is the server's half of the native protocol, without sockets. It connects the ports to the node.
//
// `ServerConnection` turns a connection's input into batches of requests for a `RequestHandler`. The handler writes its
// responses with `ResponseFrames`, or sends them later to a `ReplyAddress`.
//
// Each request belongs to a `ClientCall`, which has its age at every port. A `CallMeter` counts the call when it ends.
