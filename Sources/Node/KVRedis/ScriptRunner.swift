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
