import Foundation
import TestCluster
import TestTiers
import Testing

@testable import FakeCluster

/// The scenarios that every client must pass, with `shardkv shell` as the client.
@Suite(.serialized)
struct ScenarioTests {
    private static let folder = Repository.file("proto/conformance/scenarios")

    static let files: [String] = {
        let files = (try? FileManager.default.contentsOfDirectory(atPath: folder.path)) ?? []
        return files.filter { $0.hasSuffix(".txt") }.sorted()
    }()

    /// SHARDKV_BINARY, or the program that was built beside the tests.
    private static let shell: [String] = {
        if let path = ProcessInfo.processInfo.environment["SHARDKV_BINARY"], !path.isEmpty { return [path, "shell"] }
        let runner = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath().path
        let bundles = CommandLine.arguments.filter { $0.hasSuffix(".xctest") }
        let programs = ([runner] + bundles).map { URL(filePath: $0).deletingLastPathComponent().path + "/shardkv" }
        return [programs.first(where: FileManager.default.isExecutableFile) ?? "shardkv", "shell"]
    }()

    /// On a thread that may wait.
    private func play(
        _ file: String,
        to client: [String],
        plays: Int = 1,
        holdUpLimit: UInt64 = Scenario.holdUpLimitMilliseconds
    ) async throws -> [ScenarioRun.Verdict] {
        let scenario = try Scenario(path: Self.folder.appending(path: file).path)
        return try await withCheckedThrowingContinuation { continuation in
            DispatchQueue.global().async {
                let play = Result { try scenario.play(to: client, times: plays, holdUpLimitMilliseconds: holdUpLimit) }
                if holdUpLimit > 0, case .success(let play) = play, play.repetitions > 0 {
                    print("\(file): held up, and played again")
                }
                continuation.resume(with: play.map(\.verdicts))
            }
        }
    }

    @Test func thereAreScenarios() { #expect(Self.files.count >= 20) }

    @Test(arguments: ["receipts.txt", "no-proof.txt"])
    func theReplicatingShellPasses(_ file: String) async throws {
        for verdict in try await play("replicating/\(file)", to: Self.shell + ["--replicate"]) {
            #expect(verdict.fault == nil, "\(file):\(verdict.lineNumber): \(verdict.text)")
        }
    }

    @Test(.slow, arguments: files)
    func theShellPasses(_ file: String) async throws {
        for verdict in try await play(file, to: Self.shell) {
            #expect(verdict.fault == nil, "\(file):\(verdict.lineNumber): \(verdict.text)")
        }
    }

    @Test func aClientThatOnlyPretendsFails() async throws {
        let pretender = ["/bin/sh", "-c", "while read -r line; do echo OK; done"]
        let verdicts = try await play("healthy.txt", to: pretender)
        #expect(verdicts.first { $0.text == "reply OK" }?.fault == nil)
        #expect(verdicts.first { $0.text == "asked n1 set 1" }?.fault == "0 requests came; nothing came")
    }

    @Test func aClientThatSpeaksAnotherProtocolFails() async throws {
        let script = #"""
            port=$(grep -o '"n1": { "address": "127.0.0.1", "port": [0-9]*' "$SHARDKV_SHARDMAP" | grep -o '[0-9]*$')
            exec 3<>"/dev/tcp/127.0.0.1/$port"
            printf 'GET / HTTP/1.1\r\n\r\n' >&3
            cat <&3 >/dev/null
            while read -r line; do echo OK; done
            """#
        let verdicts = try await play("routing.txt", to: ["/bin/bash", "-c", script])
        #expect(verdicts.contains { $0.fault == "n1 got a wrong preface" })
    }

    @Test func aLateRequestCountsForItsOwnCommand() async throws {
        // Replies to the first command at once, and executes it when the second one has come.
        let script = #"""
            read -r first; echo OK; read -r second
            echo "$first" | "$0" shell >/dev/null
            echo green
            """#
        let verdicts = try await play("healthy.txt", to: ["/bin/sh", "-c", script, Self.shell[0]])
        let verdict = try #require(verdicts.first { $0.text == "calls 1" })
        #expect(verdict.fault == nil)
    }

    /// With a limit of 0, every play counts as held up.
    @Test(arguments: [0, Scenario.holdUpLimitMilliseconds])
    func aFailedPlayIsRepeatedOnlyIfItWasHeldUp(limit: UInt64) async throws {
        let mark = FileManager.default.temporaryDirectory.appending(path: "shardkv-played-\(UUID())").path
        defer { rmdir(mark) }
        // Says nothing in the first play.
        let script = #"mkdir "$1" 2>/dev/null || exec "$0" shell"#
        let client = ["/bin/sh", "-c", script, Self.shell[0], mark]
        let verdicts = try await play("healthy.txt", to: client, plays: 2, holdUpLimit: limit)
        #expect(verdicts.first?.fault == (limit == 0 ? nil : "the reply is missing"))
    }

    @Test func faultsAreExplained() async throws {
        #expect(try await play("healthy.txt", to: ["/bin/true"]).first?.fault == "the reply is missing")
        await #expect { try await play("no-such-scenario.txt", to: ["/bin/true"]) } throws: { error in
            "\(error)".contains("no-such-scenario.txt")
        }
        await #expect { try await play("healthy.txt", to: ["/no/such/client"]) } throws: { error in
            "\(error)".contains("/no/such/client")
        }
    }
}
