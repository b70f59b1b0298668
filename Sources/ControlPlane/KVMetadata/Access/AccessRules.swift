internal import Synchronization

/// The server's access control list (ACL), shared by all threads. It can be replaced at any time.
package final class AccessRules: Sendable {
    private let list: Mutex<AccessList>
    private let changes = Atomic<UInt64>(0)

    package init(_ list: AccessList) { self.list = Mutex(list) }

    /// Grows when the list changes.
    package var revision: UInt64 { changes.load(ordering: .acquiring) }

    package var current: AccessList { list.withLock { $0 } }

    package func replace(with list: AccessList) {
        self.list.withLock { $0 = list }
        changes.add(1, ordering: .releasing)
    }
}
