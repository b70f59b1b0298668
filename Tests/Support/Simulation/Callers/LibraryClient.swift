internal import KVCore
internal import KVHistory
package import KVShardMap
package import KVWire

#if ABLATIONS
    package import KVClient
#else
    internal import KVClient
#endif

/// The client that ships, over the simulated network.
package final class LibraryClient: StoreClient {
    package let name: String
    package let numbersCalls = true
    private let cluster: SimulatedCluster
    private let client: ClusterClient<SimulatedSender, SimulatedTime>

    package init(_ name: String, cluster: SimulatedCluster, map: ShardMap, replicatesWrites: Bool) {
        self.name = name
        self.cluster = cluster
        let random = Random(SeededRandom(seed: cluster.noise["client", name].next()))
        client = ClusterClient(
            map: map,
            sender: SimulatedSender(name, cluster: cluster),
            time: SimulatedTime(name, cluster: cluster),
            random: RandomSource { cluster.steps.current?.aside.random.next() ?? random.numbers.next() },
            replicatesWrites: replicatesWrites
        )
    }

    #if ABLATIONS
        package func leaveOut(_ rule: ClientAblation) { client.leaveOut([rule]) }
    #endif

    private final class Random: @unchecked Sendable {
        var numbers: SeededRandom
        init(_ numbers: SeededRandom) { self.numbers = numbers }
    }

    private struct Done<Value>: @unchecked Sendable { let call: (Value) -> Void }

    package func get(_ key: [UInt8], timeoutMilliseconds: UInt64, _ done: @escaping (GetResponse?) -> Void) {
        let done = Done(call: done)
        let request = GetRequest(key: key, withMetadata: true)
        client.get(request, isHedged: true, timeoutMilliseconds: timeoutMilliseconds) { result in
            done.call(try? result.get())
        }
    }

    /// Makes any write. If it fails, `done` gets no response, and learns whether the write may have happened.
    func perform(
        _ request: some MutationRequest,
        timeoutMilliseconds: UInt64,
        _ done: @escaping (MutationResponse?, CallFailure?) -> Void
    ) {
        let write = cluster.checkers?.doubts.begin(request, timeoutMilliseconds: timeoutMilliseconds)
        let ended = Done<Result<MutationResponse, CallFailure>> { [cluster] result in
            switch result {
            case .success(let response): done(response, nil)
            case .failure(let failure):
                if let write { cluster.checkers?.doubts.check(failure, of: write) }
                done(nil, failure)
            }
        }
        client.write(request, timeoutMilliseconds: timeoutMilliseconds) { ended.call($0) }
    }

    package func write(
        _ request: SetRequest,
        isDelete: Bool,
        timeoutMilliseconds: UInt64,
        _ done: @escaping (WriteEnd) -> Void
    ) {
        let write: any MutationRequest = isDelete ? DeleteRequest(like: request) : request
        perform(write, timeoutMilliseconds: timeoutMilliseconds) { response, failure in
            guard let response else { return done(failure?.isIndeterminate == true ? .unknown : .failed) }
            done(response.isConditionFailed ? .conditionFailed(response.version) : .done(response.version))
        }
    }
}
