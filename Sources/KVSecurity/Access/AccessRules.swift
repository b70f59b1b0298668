internal import Synchronization

/// The list of who may do what, as all threads of a server know it. It can be replaced at any time.
package final class AccessRules: Sendable {
    private let list: Mutex<AccessList>
    private let changes = Atomic<UInt64>(0)
    package let audit = AuditLog()

    package init(_ list: AccessList) { self.list = Mutex(list) }

    /// Grows when the list changes.
    package var revision: UInt64 { changes.load(ordering: .acquiring) }

    package var current: AccessList { list.withLock { $0 } }

    package func replace(with list: AccessList) {
        self.list.withLock { $0 = list }
        changes.add(1, ordering: .releasing)
    }
}
