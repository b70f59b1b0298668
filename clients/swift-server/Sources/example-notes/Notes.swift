// A web service whose notes last an hour: swift run example-notes [PORT]
import Hummingbird
import ShardKV
import ShardKVHummingbird
import ShardKVLifecycle
import ShardKVTracing

struct Note: ResponseCodable {
    let text: String
}

@main
enum Notes {
    static func main() async throws {
        // Reads SHARDKV_URL or SHARDKV_SHARDMAP, SHARDKV_TLS_CA and SHARDKV_TOKEN.
        let client = try ShardKVClient()
        let notes = ShardKVPersistDriver(TracedStore(client), prefix: "note:")

        let router = Router()
        router.add(middleware: TracingMiddleware())
        router.put("notes/:id") { request, context -> HTTPResponse.Status in
            let note = try await request.decode(as: Note.self, context: context)
            try await notes.set(key: context.parameters.require("id"), value: note, expires: .seconds(3600))
            return .noContent
        }
        router.get("notes/:id") { _, context -> Note in
            let note = try await notes.get(key: context.parameters.require("id"), as: Note.self)
            guard let note else { throw HTTPError(.notFound) }
            return note
        }

        let port = CommandLine.arguments.dropFirst().first.flatMap { Int($0) } ?? 8080
        var application = Application(router: router, configuration: .init(address: .hostname("127.0.0.1", port: port)))
        application.addServices(ShardKVService(client))
        try await application.runService()
    }
}
