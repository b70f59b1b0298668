internal import COpenSSL

/// The state that OpenSSL keeps for the whole process.
package enum OpenSSL {
    /// Stops OpenSSL from freeing its global tables in `exit`. Other threads keep running at that time, and one that is
    /// in a handshake would crash. It takes effect only before the process's first use of OpenSSL.
    package static func disableCleanupAtExit() { OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil) }
}
