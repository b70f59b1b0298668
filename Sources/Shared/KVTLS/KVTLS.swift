// KVSecurity provides encryption and credentials, without any sockets. `TLSSession` runs OpenSSL on the caller's
// buffers. `AccessList` is the ACL that maps tokens and certificates to permissions and key prefixes. Servers
// authenticate each other with the `ClusterSecret`.
//
// KVNode enforces the permissions. docs/security.md describes the model.
