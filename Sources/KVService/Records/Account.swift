import Synchronization

/// Counts the memory of requests that wait for other nodes.
final class Account: Sendable {
    /// Counts for as long as anything holds it, also after the request's client has left.
    final class Booking: Sendable {
        private let account: Account
        private let bytes: Int

        fileprivate init(_ bytes: Int, in account: Account) {
            self.account = account
            self.bytes = bytes
            account.total.add(bytes, ordering: .relaxed)
        }

        deinit { account.total.subtract(bytes, ordering: .relaxed) }
    }

    private let total = Atomic(0)

    var bytes: Int { total.load(ordering: .relaxed) }

    func book(_ bytes: Int) -> Booking { Booking(bytes, in: self) }
}
