import Glibc

/// Runs scripts with /bin/sh.
package enum Shell {
    /// Runs a shell script and returns its exit code, or nil if the shell did not start or was killed by a signal.
    package static func exitCode(of script: String) -> Int32? {
        let words: [UnsafeMutablePointer<CChar>?] = [strdup("sh"), strdup("-c"), strdup(script), nil]
        defer { for word in words { free(word) } }
        // Clear the signal mask that Swift's worker threads pass on, so that Ctrl-C can interrupt ssh.
        var attributes = posix_spawnattr_t()
        var unblocked = sigset_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setsigmask(&attributes, &unblocked)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
        var child = pid_t(0)
        var status = Int32(-1)
        guard posix_spawn(&child, "/bin/sh", nil, &attributes, words, environ) == 0 else { return nil }
        while waitpid(child, &status, 0) < 0, errno == EINTR {}
        return status & 0x7f == 0 ? status >> 8 : nil
    }
}
