/// One call of EVAL or EVALSHA.
package struct ScriptCall {
    /// The SHA-1 of the source, as 40 lowercase hexadecimal digits.
    package var sha: Bytes
    package var source: Bytes
    package var keys: Arguments
    package var arguments: Arguments
    /// Whether the script may only read, as with EVAL_RO and EVALSHA_RO.
    package var isReadOnly: Bool
    package var shape: TreeShape
    /// The time that TIME reports throughout the script, in microseconds since 1970.
    package var startMicroseconds: Int

    package init(
        sha: Bytes,
        source: Bytes,
        keys: Arguments,
        arguments: Arguments,
        isReadOnly: Bool,
        shape: TreeShape,
        startMicroseconds: Int
    ) {
        self.sha = sha
        self.source = source
        self.keys = keys
        self.arguments = arguments
        self.isReadOnly = isReadOnly
        self.shape = shape
        self.startMicroseconds = startMicroseconds
    }
}

/// Runs the Lua scripts of one event loop.
package protocol ScriptRunner: AnyObject {
    /// For how long the scripts of the current Run have held the event loop.
    var nanosecondsInRun: UInt64 { get }

    /// The node calls this before each Run (a batch of commands), whose scripts share one time limit.
    /// - Parameter caller: identifies the token that has sent the Run.
    func beginRun(of caller: UInt64)
    /// Writes exactly one reply, unless it throws. A script that fails or is killed changes nothing in the keyspace.
    /// - Throws: `scriptsBusy` if the script could not run, through no fault of its own, and `limit` if the script or
    ///   one of its commands has exceeded a limit.
    func run(_ call: ScriptCall, in keyspace: any Keyspace, reply: ReplyWriter) throws(RunFailure)
    /// The text of the error reply, with its code, if the source does not compile.
    func compileError(of source: Bytes) throws(RunFailure) -> String?
}

/// How long the record of a script lives.
///
/// SCRIPT LOAD stores a script without a deadline, and it stays until SCRIPT FLUSH. EVAL gives it a deadline that never
/// comes, which only marks it as one that may be forgotten. A script that release 0.2.0 has stored has a deadline
/// within a day, and gets the mark when it is used.
package enum ScriptRetention {
    /// How many scripts of EVAL a database keeps, as in Valkey.
    package static var maxCount: Int { 500 }
    /// The time to live that EVAL gives: a century.
    package static var markMilliseconds: Int64 { 100 * 365 * 86_400_000 }

    /// Whether a deadline is the mark, and not one of 0.2.0. Any clock will do that began in 1970 or later.
    package static func isMark(deadline: UInt64) -> Bool { deadline > markMilliseconds / 10 * 9 }
}
