import ArgumentParser
import KVCore
import KVDiskLog
import KVSharding
import KVEventLoop
import ShardKV

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Set all values of backups, or of stopped nodes' data directories, in a running cluster.",
        discussion: """
            The cluster may have any number of nodes and shards. If several directories have a key, the newest value \
            wins. A directory that is over a minute older than the others may bring deleted keys back. Values keep \
            their deadlines. They get new versions, above all versions in the directories, so fencing tokens keep \
            growing. Existing keys are overwritten, unless you add --if-absent.

            EXAMPLES
              shardkv restore /backups/monday
              shardkv restore /var/lib/shardkv/n1 /var/lib/shardkv/n2 --shardmap other-cluster.json
            """
    )

    @Argument(help: "The directories.", completion: .directory)
    var directories: [String]

    @Flag(help: "Leave keys alone that have a value.")
    var ifAbsent = false

    @Flag(help: "Restore what is left of a damaged directory, or of a backup that was not finished.")
    var allowDamage = false

    @OptionGroup var durability: DurabilityOption

    @OptionGroup var options: ClientOptions

    /// What is kept in memory at a time, by the size of the files.
    private static let partBytes = 512 << 20
    private static let window = 512

    func run() async throws {
        let archive = try RecordArchive(directories)
        let count = try await options.withClient(durability.apply) { client throws(CommandFailure) in
            var count = (set: 0, left: 0)
            let partCount = archive.bytes / Self.partBytes + 1
            for part in 0..<partCount {
                let (records, greatest) = try archive.read(part: part, of: partCount, allowsDamage: allowDamage)
                if part == 0 { try await raiseVersions(above: greatest, client) }
                let setCount = try await set(records, client)
                count = (count.set + setCount, count.left + records.count - setCount)
            }
            return count
        }
        let reason = ifAbsent ? "they have expired, or have a value" : "they have expired"
        let left = count.left > 0 ? ", \(count.left) left out: \(reason)" : ""
        print("\(count.set) records restored\(left)")
    }

    private func raiseVersions(above version: Version, _ client: ShardKVClient) async throws(CommandFailure) {
        let map = try await options.shardMap(of: client)
        for shard in map.shards where !map.members(of: shard).isEmpty {
            do throws(ShardKVError) {
                try await client.raiseVersions(of: shard, above: version, timeout: options.readTimeout)
            } catch { throw CommandFailure(error) }
        }
    }

    /// - Returns: how many were set.
    private func set(_ records: [RecordArchive.Record], _ client: ShardKVClient) async throws(CommandFailure) -> Int {
        let access = KeyValueAccess(client, options)
        let condition = ifAbsent ? WriteOptions.Condition.absent : .none
        let result = await withTaskGroup(of: Result<Bool, ShardKVError>.self) { group in
            var count = 0
            for (index, record) in records.enumerated() {
                if index >= Self.window, let result = await group.next() {
                    guard case .success(let isSet) = result else { return result.map { _ in 0 } }
                    count += isSet ? 1 : 0
                }
                group.addTask {
                    do throws(ShardKVError) {
                        return .success(try await Self.set(record, access, if: condition))
                    } catch { return .failure(error) }
                }
            }
            for await result in group {
                guard case .success(let isSet) = result else { return result.map { _ in 0 } }
                count += isSet ? 1 : 0
            }
            return .success(count)
        }
        do throws(ShardKVError) { return try result.get() } catch { throw CommandFailure(error) }
    }

    /// - Returns: false = it has expired, or the condition did not hold.
    private static func set(
        _ record: RecordArchive.Record,
        _ access: KeyValueAccess,
        if condition: WriteOptions.Condition
    ) async throws(ShardKVError) -> Bool {
        // Some of its time has passed while others were set.
        let now = SteadyClock.wall.milliseconds
        if record.deadline > 0, record.deadline <= now { return false }
        let left = min(record.deadline - min(record.deadline, now), UInt64(Int64.max))
        let ttl = record.deadline == 0 ? nil : Duration.milliseconds(left)
        return try await access.set(record.key, record.value, ttl: ttl, if: condition) != nil
    }
}
