/// A promise that the server is known to break, named after its one cause (docs/testing.md, "Known failures"). A
/// checker that finds that cause behind a violation counts it here, and the history does not fail. The repair of a
/// cause deletes its case, and the code that recognizes it.
package enum KnownFailure: String, Sendable, CaseIterable {
    /// A node drops its tombstones when it loads its disk, so a watcher that is only a moment behind must begin again.
    case restartForgetsDeletes
}
