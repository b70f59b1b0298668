import KVRedisLua

extension ServerCommand {
    /// Never returns if a server has started this process to run its Lua scripts.
    static func becomeScriptWorker(ifAskedBy words: [String]) {
        guard words.first == ScriptWorker.command, let bytes = words.last.flatMap({ UInt32($0) }) else { return }
        ScriptWorker.main(memoryBytes: Int(bytes))
    }
}
