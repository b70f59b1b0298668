internal import Foundation
internal import KVClient
internal import KVConnections
internal import KVCore
internal import KVHistory
internal import KVShardMap
internal import KVWire
internal import ShardKV
internal import TestCluster

/// A caller whose token allows one prefix. It tries the keys of the others, and uses their ids before they do.
struct Intruder {
    static let prefix = Observer.ignoredPrefix + "intruder"

    private let cluster: ChaosCluster
    private let client: ShardKVClient
    private let victim: ShardKVClient

    init(_ cluster: ChaosCluster) throws {
        self.cluster = cluster
        client = try cluster.makeClient(seconds: 1, token: cluster.intruderToken)
        victim = try cluster.makeClient(seconds: 1)
    }

    /// Adds the token to the file of a cluster.
    static func makeToken(_ binary: String, in directory: URL) async throws -> String {
        let file = directory.appending(path: "tokens").path
        let words = ["token", "intruder", "--allow", "read,write", "--prefix", prefix, "--file", file]
        return try await RunningProcess(words, executable: binary).finish().text.trimmingCharacters(in: .newlines)
    }

    func run(_ random: inout SeededRandom, while lasts: () -> Bool) async throws {
        while lasts() {
            await trespass(on: "key\(random.number(0...cluster.scenario.keyCount))", &random)
            await stealID(&random)
            try await Task.sleep(for: .milliseconds(50))
        }
        await client.close()
        await victim.close()
    }

    private func trespass(on key: String, _ random: inout SeededRandom) async {
        do throws(ShardKVError) {
            switch random.number(1...4) {
            case 1: _ = try await client.get(key)
            case 2: try await client.set(key, "intruder")
            case 3: try await client.delete(key)
            default: _ = try await client.transact(then: [.get(key)])
            }
            cluster.recorder.report(.isolation, "a token for \(Self.prefix) may use \(key)")
        } catch {
            if error.code == .permissionDenied { cluster.recorder.count(checked: .isolation) }
        }
    }

    /// The victim's write must neither be refused for the intruder's, nor get its result.
    private func stealID(_ random: inout SeededRandom) async {
        let tag = random.next()
        let now = UInt64(Date().timeIntervalSince1970 * 1000) + 1000 * UInt64(cluster.calendar.skippedSeconds)
        var stolen = SetRequest(key: "\(Self.prefix){\(tag)}".bytes, value: [1], ttlMilliseconds: 60_000)
        if random.chance(0.5) {
            stolen.call = CallID(client: tag, number: 1, firstOpen: 1, began: now)
        } else {
            let digits = String(UInt128(now) << 80 | UInt128(tag), radix: 16)
            stolen.requestID = String(repeating: "0", count: 32 - digits.count) + digits
        }
        var own = stolen
        own.key = "\(Observer.ignoredPrefix)victim{\(tag)}".bytes
        let node = cluster.nodes.randomElement(using: &random)!
        // This read also lets the client learn the nodes.
        guard (try? await victim.get(own.key) == nil) == true,
            (try? await client.cluster.sender.send(stolen, to: node, timeoutMilliseconds: 1000)) != nil
        else { return }
        do throws(RPCError) {
            _ = try await victim.cluster.sender.send(own, to: node, timeoutMilliseconds: 1000)
        } catch {
            if error.code == .invalidArgument { cluster.recorder.report(.isolation, "an id was used up: \(error)") }
            return
        }
        guard let isMissing = try? await victim.get(own.key) == nil else { return }
        cluster.recorder.count(checked: .isolation)
        if isMissing, cluster.scenario.shape.hasDisks {
            cluster.recorder.report(.isolation, "a write with an id that another token had used is missing")
        }
    }
}
