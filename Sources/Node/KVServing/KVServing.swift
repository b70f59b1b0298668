// KVServing is the server's half of the native protocol, without sockets. It connects the ports to the node.
//
// `ServerConnection` turns a connection's input into batches of requests for a `RequestHandler`. The handler writes its
// responses with `ResponseFrames`, or sends them later to a `ReplyAddress`.
