// KVEventLoop runs the server's sockets on epoll. Each thread owns a set of connections, reads their requests in
// batches and passes them to its `RequestHandler`. The same loops serve every port and the connections to other nodes,
// and enforce the limits on connections and their memory.
//
// Start with `EpollServer` and `ServerLoop`. The server does not use SwiftNIO here, because SwiftNIO needs more CPU for
// small requests.
