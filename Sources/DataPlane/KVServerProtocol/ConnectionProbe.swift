/// Reports that a client has closed its connection, even if the event loop has not read that far yet.
package protocol ConnectionProbe: Sendable {
    /// Whether the client has closed, half-closed or reset the connection. Any thread may read this property. It can
    /// cost a system call.
    var isClosed: Bool { get }
}
