/// A server has ended, and its disk does not have all that its memory had.
package struct ShutdownFailure: Error, CustomStringConvertible {
    let reason: String

    package var description: String {
        "the disk lacks records: \(reason); repair it, and stop no other node until this one runs again"
    }
}
