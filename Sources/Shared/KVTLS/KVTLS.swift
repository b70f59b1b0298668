// KVTLS encrypts connections, without any sockets. `TLSSession` runs OpenSSL on the caller's buffers, and
// `TLSCredentials` reloads certificates when their files change. docs/concepts/security.md describes the model.
