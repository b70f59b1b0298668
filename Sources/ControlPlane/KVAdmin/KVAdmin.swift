// KVAdmin is the home of every change of a cluster. `AdminService` answers the requests of admin.proto from the
// registry: a node runs it for its callers, and a command runs it in its own process if it has the registry. `Admin`
// sends a request to either one. A change that takes several requests, or waits for the nodes, is a procedure on top of
// `Admin`, such as `NodeRemoval`. The module opens no file and no connection.
