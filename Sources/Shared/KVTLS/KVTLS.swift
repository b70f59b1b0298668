// KVTLS encrypts connections, without any sockets. `TLSSession` runs OpenSSL on the caller's buffers, and
// `TLSCredentials` reloads certificates when their files change. docs/security.md describes the model.
