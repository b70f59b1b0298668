// ShardKVLifecycle runs the client as a service in a swift-service-lifecycle group, so that it shuts down with the
// application. It is a separate module so that other users of the client need not link that library.
