internal import KVShardMap
package import KVTLS
package import KVWire
internal import Synchronization

/// Follows the files of a client's certificates and token. Calls drive it, so it needs no task, and a client that was
/// idle reads the files before its next request leaves.
package final class CredentialReloader: Sendable {
    package enum Event: Sendable {
        case loadedCertificates
        case loadedToken
        /// The changed files cannot be used, so the last good ones stay in force.
        case refused(String)
    }

    private static let intervalMilliseconds: Int64 = 1000

    private let certificates: TLSCredentials?
    private let tokenPath: String?
    private let report: @Sendable (Event) -> Void
    private let current: Mutex<AccessToken?>
    private let nextCheck = Atomic<Int64>(0)
    /// The number of consecutive checks that found no token in its file. The lock is held during a whole check.
    private let failedReads = Mutex(0)

    package init(
        certificates: TLSCredentials?,
        token: AccessToken?,
        tokenPath: String?,
        report: @escaping @Sendable (Event) -> Void
    ) {
        self.certificates = certificates
        self.tokenPath = tokenPath
        self.report = report
        current = Mutex(token)
    }

    var token: AccessToken? { current.withLock { $0 } }

    /// Checks the files, at most once a second. Other callers wait until `apply` has returned, so that none of them
    /// overtakes a new token.
    func check(now: Int64, _ apply: (Event) -> Void) {
        guard now >= nextCheck.load(ordering: .acquiring) else { return }
        let events = failedReads.withLock { failedReads -> [Event] in
            guard now >= nextCheck.load(ordering: .acquiring) else { return [] }
            let events = [reloadToken(&failedReads), reloadCertificates()].compactMap(\.self)
            for event in events { apply(event) }
            nextCheck.store(now + Self.intervalMilliseconds, ordering: .releasing)
            return events
        }
        for event in events { report(event) }
    }

    private func reloadCertificates() -> Event? {
        switch certificates?.refresh() ?? .none {
        case .none: nil
        case .loaded: .loadedCertificates
        case .refused(let error): .refused(error.description)
        }
    }

    /// A file without a token is reported only at the second check, because it may be in the middle of a change.
    private func reloadToken(_ failedReads: inout Int) -> Event? {
        guard let tokenPath else { return nil }
        guard let read = try? AccessToken(TextFile.read(tokenPath, maxBytes: AccessToken.maxFileBytes)) else {
            failedReads += 1
            return failedReads == 2 ? .refused("\(tokenPath) cannot be read, or holds no token") : nil
        }
        failedReads = 0
        return current.withLock { exchange(&$0, with: read) } == read ? nil : .loadedToken
    }
}
