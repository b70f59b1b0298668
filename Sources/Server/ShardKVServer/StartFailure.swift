/// Why a server cannot start, in one line for the person who started it.
package struct StartFailure: Error, CustomStringConvertible {
    package let message: String

    init(_ message: String) { self.message = message }

    package var description: String { message }
}
