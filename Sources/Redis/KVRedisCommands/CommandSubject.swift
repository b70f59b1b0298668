/// What `shardkv top` and SLOWLOG say of a command: its name and its first key.
package struct CommandSubject {
    package let command: CommandInfo
    /// It points into the command, and is empty if that has no key.
    package let key: Bytes

    package init(_ command: CommandInfo, _ arguments: Arguments) {
        var indices = command.keyIndices(in: arguments).makeIterator()
        self.command = command
        key = indices.next().map { arguments[$0] } ?? .empty
    }
}
