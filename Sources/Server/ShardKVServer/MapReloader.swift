import KVAdmin
import KVCore
import KVEventLoop
import KVMetadata
import KVNode
import KVRegistry
import KVShardMap
import Logging
import Synchronization

/// Watches the server's shard map file, and publishes each valid change to the whole cluster through the registry.
/// An invalid file is reported in the node's status, and the current map stays in force.
final class MapReloader: Sendable {
    /// The watched file, or nil if the server was started without `--shardmap`.
    private let file: Mutex<ShardMapFile?>
    private let path: String
    private let logger: Logger
    /// The file's content when the server started. Nil if there is no file, or if it was invalid.
    let initialMap: ShardMap?
    /// Why the file was invalid when the server started.
    private let initialError: String?

    /// Reads the file for the first time.
    init(path: String?, _ logger: Logger) {
        var file = path.map(ShardMapFile.init(path:))
        switch file?.poll(now: SteadyClock.wall.milliseconds) {
        case nil:
            initialMap = nil
            initialError = nil
        case .changed(let map, _):
            initialMap = map
            initialError = nil
        case .refused(let error):
            initialMap = nil
            initialError = error.summary
        case .unchanged, .restored: preconditionFailure("the first read of a shard map yields a map or an error")
        }
        self.file = Mutex(file)
        self.path = path ?? ""
        self.logger = logger
        if initialMap != nil { warnOfUnknownFields() }
    }

    private func warnOfUnknownFields() {
        guard let content = try? FileSnapshot(path: path).content else { return }
        let faults = ShardMap.unknownFields(in: content)
        if !faults.isEmpty { logger.warning("\(path): \(ShardMapError(faults: faults).summary)") }
    }

    /// Throws unless the file, the registry or the planner provides a map to start with.
    func requireMap(in record: ClusterRecord) throws(StartFailure) {
        guard initialMap == nil, record.map == nil, !record.isPlanned else { return }
        throw StartFailure("shard map \(path): \(initialError ?? "")")
    }

    /// Publishes the map that the server started with, unless it is stale.
    /// - Parameter isChange: whether the file is known to be current, even if it has an earlier map of the cluster.
    /// - Returns: why the file was refused, or an empty string.
    func publishInitialMap(
        with publisher: MapPublisher,
        routing: KeyRouting,
        isPlanned: Bool,
        isChange: Bool
    ) async throws(RegistryError) -> String {
        var refusal = isPlanned ? "" : initialError ?? ""
        if isPlanned, let initialError {
            logger.warning("\(path) is ignored, because the cluster is planned; it is not valid: \(initialError)")
        }
        if let initialMap {
            switch try await publisher.publish(initialMap, isChange: isChange, routing: routing) {
            case .inForce: break
            case .isOld(let why): logger.notice("\(path) has no effect: \(why)")
            case .refused(let why): refusal = why
            }
        }
        if !refusal.isEmpty {
            file.withLock { $0?.follower.forgetMap() }
            logger.error("\(path) is refused, so the current map remains in effect: \(refusal)")
        }
        return refusal
    }

    /// Checks the file once, and publishes it if it has changed.
    func poll(for node: Node, with publisher: MapPublisher) async {
        let isPlanned = node.policy != nil
        if isPlanned {
            // Forget the file's last map. The planner writes the maps now, so the file's next version need not be a
            // valid successor of that map.
            file.withLock { $0?.follower.forgetMap() }
            node.setMapError("")
        }
        switch file.withLock({ $0?.poll(now: SteadyClock.wall.milliseconds) }) {
        case nil, .unchanged: break
        case .refused where isPlanned: break
        case .restored:
            node.setMapError("")
            logger.info("the shard map file is valid again")
        case .changed(let map, _):
            warnOfUnknownFields()
            await publish(map, for: node, with: publisher)
        case .refused(let error): refuse(error.summary, at: node)
        }
    }

    /// Publishes a changed map, and retries for as long as the registry fails for a reason other than the map.
    private func publish(_ map: ShardMap, for node: Node, with publisher: MapPublisher) async {
        while !Task.isCancelled {
            do throws(RegistryError) {
                switch try await publisher.publish(map, isChange: true, routing: node.cluster.routing) {
                case .inForce:
                    node.setMapError("")
                    logger.info("the new shard map is in effect")
                case .isOld(let why):
                    node.setMapError("")
                    logger.notice("the changed shard map has no effect: \(why)")
                case .refused(let why):
                    file.withLock { $0?.follower.forgetMap() }
                    refuse(why, at: node)
                }
                return
            } catch {
                if error.reason == .tooLarge {
                    file.withLock { $0?.follower.forgetMap() }
                    return refuse(error.message, at: node)
                }
                logger.error("the new shard map is waiting for the registry: \(error.message)")
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func refuse(_ why: String, at node: Node) {
        node.setMapError(why)
        logger.error("the new shard map is refused, so the current map remains in effect: \(why)")
    }
}
