import Foundation
import TestCluster
import Testing

struct ModuleTests {
    /// Each Swift module M introduces itself in M.swift, a file that holds only a comment.
    @Test func eachModuleBeginsWithItsIdea() throws {
        let sources = try Repository.texts(in: ["Sources"]).filter {
            $0.path.hasPrefix("Sources/") && $0.path.hasSuffix(".swift")
        }
        let modules = try Repository.swiftModules()
        #expect(modules["KVCore"] != nil)
        for (module, folder) in modules {
            let path = "\(folder)/\(module).swift"
            let text = sources.first { $0.path == path }?.text ?? ""
            let isOnlyComment = text.split(separator: "\n").allSatisfy { $0.hasPrefix("//") }
            #expect(text.hasPrefix("// \(module) "), "begin \(path) with '// \(module) …', and explain its idea")
            #expect(isOnlyComment, "move the code out of \(path)")
        }
    }

    @Test func theClientImportsOnlyWhatIsShared() throws {
        let modules = try Repository.swiftModules()
        let forbidden = Self.modules(outside: ["Client", "Shared"], of: modules).union(["CClusterProto"])
        try #require(forbidden.contains("KVMetadata"))
        for (path, text) in try Self.sources(in: "Sources/Client") + Self.sources(in: "Sources/Shared") {
            #expect(forbidden.intersection(try Self.imports(of: text)) == [], "\(path)")
        }
    }

    @Test func onlyTheServerCommandImportsTheServer() throws {
        let folders = ["Sources/Server/", "Sources/Redis/KVRedisPort", "Sources/Redis/KVRedisLua"]
        let server = Set(try Repository.swiftModules().filter { folders.contains(where: $0.value.hasPrefix) }.keys)
        try #require(server.isSuperset(of: ["KVEventLoop", "KVRedisPort", "KVRedisLua"]))
        let allowed = folders + ["Sources/Command/Cluster/Server/Server"]
        for (path, text) in try Self.sources(in: "Sources") where !allowed.contains(where: path.hasPrefix) {
            #expect(server.intersection(try Self.imports(of: text)) == [], "\(path)")
        }
    }

    @Test func coreImportsRedisCommandsOnlyInItsRedisFolders() throws {
        let redisFolders = ["Sources/DataPlane/KVReplica/Redis/", "Sources/DataPlane/KVNode/Requests/Redis/"]
        for (path, text) in try Self.sources(in: "Sources/DataPlane") + Self.sources(in: "Sources/ControlPlane") {
            var forbidden = Set(try Self.imports(of: text).filter { $0.hasPrefix("KVRedis") })
            if path.hasPrefix("Sources/DataPlane/") { forbidden.remove("KVRedisKeys") }
            if redisFolders.contains(where: path.hasPrefix) { forbidden.remove("KVRedisCommands") }
            #expect(forbidden == [], "\(path): move the code that needs this module to a Redis folder")
        }
    }

    @Test func sourcesReadmeDescribesEveryModule() throws {
        let readme = try String(contentsOf: Repository.root.appending(path: "Sources/README.md"), encoding: .utf8)
        let missing = try Repository.swiftModules().keys.filter { !readme.contains("| \($0) |") }
        #expect(missing == [])
    }

    @Test func theOperationsNeitherParseArgumentsNorPrint() throws {
        let sources = try Self.sources(in: "Sources/Operations") + Self.sources(in: "Sources/Redis/KVRedisImport")
        try #require(sources.contains { $0.path.hasSuffix("/Rollout.swift") })
        let calls = #"\b(?:print|debugPrint|dump|f?puts|perror|readLine|_?exit)\(|\bwrite\([12],"#
        let names = #"\b(?:ArgumentParser|CommandLine|std(?:in|out|err)(?:_FILENO)?|standard(?:Input|Output|Error))\b"#
        for (path, text) in sources {
            let found = try Repository.matches(of: "\(calls)|\(names)", in: text)
            #expect(found == [], "\(path): take values, and return the result or pass it to a closure")
        }
    }

    @Test func noCommandCallsAnotherOnesCommandLine() throws {
        let sources = try Self.sources(in: "Sources/Command")
        let types = try sources.flatMap {
            try Repository.matches(of: #"struct (\w+): (?:Async)?Parsable"#, in: $0.text)
        }
        try #require(types.contains("StatusCommand") && types.contains("ClientOptions"))
        let parsing = #"\b(?:Self|\#(types.joined(separator: "|")))\.(?:parse|asyncParse|main)|parseAsRoot"#
        let parsers = try sources.filter { try !Repository.matches(of: parsing, in: $0.text).isEmpty }
        // Both parse what a user has written: the program's arguments, and the options in a server.env.
        let expected: Set = ["RootCommand.swift", "ServerVariables+fault.swift"]
        #expect(Set(parsers.map { URL(filePath: $0.path).lastPathComponent }) == expected, "call a function instead")
    }

    /// The compiler keeps KVReplica below KVNode. This test does the same for the two layers within KVNode.
    @Test func theNodesRuntimeNamesNoTypeOfItsRequests() throws {
        let declaration = #"^(?:package |final )*(?:struct|class|enum|protocol|typealias) (\w+)"#
        let requests = try Self.sources(in: "Sources/DataPlane/KVNode/Requests")
        let types = Set(try requests.flatMap { try Repository.matches(of: declaration, in: $0.text) })
        try #require(types.isSuperset(of: ["Node", "LoopContext"]))
        for (path, text) in try Self.sources(in: "Sources/DataPlane/KVNode") where !path.contains("/Requests/") {
            #expect(types.intersection(try Self.typeNames(in: text)) == [], "\(path)")
        }
    }

    /// A service cannot answer without one of these types, which private properties keep from it.
    @Test func onlyTheCommitGateAndItsPartsCanReachAConnection() throws {
        let means: Set = [
            "ReplyChannel", "ResponseFrames", "ReplyAddress", "DeferredResponseSink", "IncrementalResponse",
            "PendingResponses",
        ]
        let wiring = ["Node", "NodeHandler", "LoopContext", "LoopInboxes", "Forwarder", "LoadObserver"]
        for (path, text) in try Self.sources(in: "Sources/DataPlane/KVNode") where !path.contains("/Replies/") {
            let exempted = try Repository.matches(
                of: #"^(?:\w+ )*(?:extension|protocol) (\S+):.*UngatedResponse"#,
                in: text
            )
            #expect(exempted == [], "\(path): only UngatedResponse.swift lists the responses that wait for no commit")
            if wiring.contains(where: { path.hasSuffix("/\($0).swift") }) { continue }
            #expect(means.intersection(try Self.typeNames(in: text)) == [], "\(path): answer through CommitGate")
        }
    }

    /// Pages and watches scan a table themselves, and so must count its records in their dependency. Any other reply
    /// gets its dependency from the replica.
    @Test func noServiceReadsRecordsBehindItsReplica() throws {
        let scanners = ["/Pages/", "/Waiting/", "/Maintenance/", "/Redis/TreeSweeper", "/Status/", "/Node"]
        let access = #"(?<!log)(?<!log\?)\.records\b|dependencyOfEmptyPage"#
        let folder = "Sources/DataPlane/KVNode/Requests"
        for (path, text) in try Self.sources(in: folder) {
            if scanners.contains(where: { path.hasPrefix(folder + $0) }) { continue }
            #expect(try Repository.matches(of: access, in: text) == [], "\(path): use ReadService.read")
        }
    }

    /// Counts every line of the modules that `ShardKV` needs, generated ones included.
    @Test func aUserOfTheClientCompilesAtMost15000Lines() throws {
        let modules = try Repository.swiftModules()
        var (pending, seen, lines) = (["ShardKV"], Set<String>(), 0)
        while let module = pending.popLast() {
            guard seen.insert(module).inserted, let folder = modules[module] else { continue }
            for (_, text) in try Self.sources(in: folder) {
                lines += text.utf8.count { $0 == UInt8(ascii: "\n") }
                pending += try Self.imports(of: text)
            }
        }
        print("A user of the client compiles \(lines) lines of Swift from this package.")
        #expect(seen.contains("KVCore"))
        #expect(lines <= 15_000, "move what only servers and operators use to KVMetadata")
    }

    private static func modules(outside groups: [String], of modules: [String: String]) -> Set<String> {
        Set(modules.filter { _, folder in !groups.contains { folder.hasPrefix("Sources/\($0)/") } }.keys)
    }

    /// The Swift files of a folder, generated ones included.
    private static func sources(in folder: String) throws -> [(path: String, text: String)] {
        let url = Repository.root.appending(path: folder)
        return try FileManager.default.subpathsOfDirectory(atPath: url.path).filter { $0.hasSuffix(".swift") }.map {
            ("\(folder)/\($0)", try String(contentsOf: url.appending(path: $0), encoding: .utf8))
        }
    }

    /// The capitalized, unqualified names outside comments.
    private static func typeNames(in text: String) throws -> [String] {
        let code = text.replacingOccurrences(of: "//.*", with: "", options: .regularExpression)
        return try Repository.matches(of: #"(?<![.\w])([A-Z]\w*)"#, in: code)
    }

    private static func imports(of text: String) throws -> [String] {
        try Repository.matches(of: #"^ *(?:@?\w+ )*import (\w+)$"#, in: text)
    }
}
