/// The commands without keys that can be part of a transaction or a script.
enum ServerCommands {
    static func ping(_ call: Call) throws {
        guard call.count <= 2 else { throw call.arityError }
        call.count == 2 ? call.reply.bulk(call[1]) : call.reply.status("PONG")
    }

    static func time(_ call: Call) {
        let now = call.nowMicroseconds
        call.reply.array(2)
        call.reply.bulk(String(now / 1_000_000))
        call.reply.bulk(String(now % 1_000_000))
    }
}
