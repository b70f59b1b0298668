/// What the sessions of one event loop have in common: shared objects, and a queue of *errands*, by which one session
/// makes the loop serve others. Only the loop's thread may use it.
///
/// The loop runs the errands in their order, for a limited time in each pass.
package final class SessionLoop {
    package enum Errand {
        case wake(connection: UInt64)
        case run(() -> Void)
    }

    private var errands: ArraySlice<Errand> = []
    private var objects: [ObjectIdentifier: AnyObject] = [:]
    package private(set) var hasErrands = false

    package init() {}

    /// Returns the loop's one object of a type, which the first call makes.
    package func shared<Object: AnyObject>(_ make: () -> Object) -> Object {
        if let known = objects[ObjectIdentifier(Object.self)] as? Object { return known }
        let object = make()
        objects[ObjectIdentifier(Object.self)] = object
        return object
    }

    /// Asks the loop to call `takeSharedRequest` of a connection's session, and to let it write.
    package func wake(_ connection: UInt64) { add(.wake(connection: connection)) }

    /// Runs `work` after the earlier errands.
    package func enqueue(_ work: @escaping () -> Void) { add(.run(work)) }

    package func takeErrand() -> Errand? {
        let errand = errands.popFirst()
        if errands.isEmpty {
            // A slice keeps the elements that it has dropped.
            errands = []
            hasErrands = false
        }
        return errand
    }

    private func add(_ errand: Errand) {
        errands.append(errand)
        hasErrands = true
    }
}
