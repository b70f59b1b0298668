import KVCore
import KVDiskLog
import KVMetadata
import KVReplica
import KVShardMap

/// Chooses the copy of each shard among several directories, as a recovery does (rule B6 of
/// docs/internals/change-capture.md). A merge by key would bring back the keys that only an outdated copy has.
struct CopyChoice {
    /// The copies in one directory.
    struct Directory {
        fileprivate let path: String
        fileprivate let routing: KeyRouting?
        fileprivate var trackers: [Int: ShardReplayTracker] = [:]
        /// The newest version of any record.
        fileprivate var newest = Version.none

        init(_ path: String, on disk: any Disk) throws(LogError) {
            self.path = path
            routing = KeyRouting(notes: try LogReplay(disk: disk, identity: nil).peekAtNotes())
        }

        mutating func note(_ entry: LogEntry) {
            newest = max(newest, entry.version)
            if let routing { trackers[routing.shard(of: entry), default: ShardReplayTracker()].note(entry) }
        }
    }

    private struct Copy {
        /// The number of its directory.
        let number: Int
        let path: String
        /// The version up to which it has all changes, or nil if it is damaged or has no position.
        var position: Version?
        let newest: Version
        /// Whether it is quarantined, or a backup that may lack writes from before its position.
        var isOffBranch = false
        /// The lost ranges that its node knew.
        var lostRanges: [ShardView.Gap] = []
    }

    private struct Shard: Hashable {
        let cluster: String
        let number: Int
    }

    /// The floor of a copy of which nothing counts.
    static let everything = Version(rawValue: .max)

    private var copies: [Shard: [Copy]] = [:]
    private var routings: [String: KeyRouting] = [:]
    private var clusters: [(number: Int, cluster: String, path: String)] = []

    /// - Parameter replay: all its files must have been loaded.
    mutating func add(_ directory: Directory, number: Int, _ replay: LogReplay) {
        let report = replay.report
        let cluster = report.identity.cluster
        let label = BackupLabel(replay)
        let notes = replay.notes
        clusters.append((number, cluster, directory.path))
        guard let routing = directory.routing else {
            guard let name = directory.path.split(separator: "/").last.flatMap({ QuarantineName(String($0)) }) else {
                return
            }
            let copy = Copy(number: number, path: directory.path, newest: directory.newest, isOffBranch: true)
            return copies[Shard(cluster: cluster, number: name.shard), default: []].append(copy)
        }
        routings[cluster] = routing
        for shard in 1...routing.shardCount {
            let tracker = directory.trackers[shard]
            var copy = Copy(number: number, path: directory.path, newest: tracker?.newest ?? .none)
            copy.position = label.map { $0.position(of: shard) } ?? tracker?.consistent?.position
            copy.isOffBranch = label?.isDoubtful == true
            if report.damagedShards.contains(shard) || copy.isOffBranch || copy.position?.isNone == true {
                copy.position = nil
            }
            let view = NodeLogMetadata.registryEntry("shard/\(shard)", in: notes)
            copy.lostRanges = view.flatMap { try? ShardView(json: $0.value) }?.lostRanges ?? []
            guard copy.position != nil || !copy.newest.isNone else { continue }
            copies[Shard(cluster: cluster, number: shard), default: []].append(copy)
        }
    }

    /// Sets the floors of the directories, and notes those that are merged by key.
    func apply(to survey: inout RecordArchive.Survey) {
        var unordered = Set(clusters.filter { $0.cluster != clusters[0].cluster }.map(\.path))
        for (number, cluster, _) in clusters where survey.directories[number].routing == nil {
            survey.directories[number].routing = routings[cluster]
        }
        for (shard, copies) in copies where copies.count > 1 {
            guard let best = copies.max(by: { $0.position ?? .none < $1.position ?? .none }),
                let position = best.position
            else {
                unordered.formUnion(copies.map(\.path))
                continue
            }
            for copy in copies where copy.number != best.number {
                var floor = copy.newest > position ? position : Self.everything
                let lost = best.lostRanges.filter { $0.contains(copy.newest) }
                if copy.isOffBranch || lost.contains(where: { $0.repairedThrough < copy.newest }) {
                    floor = lost.map(\.position).min() ?? .none
                }
                survey.directories[copy.number].floors[shard.number] = floor
                if floor != Self.everything { unordered.insert(copy.path) }
            }
        }
        survey.unorderedPaths = unordered.sorted()
    }
}
