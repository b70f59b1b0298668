internal import KVClient
internal import KVConnections
internal import KVWire
internal import Synchronization

/// Batch calls. They need no task per key, and the requests for each node are sent in one socket write.
extension ShardKVClient {
    /// The maximum number of calls of a batch that are in flight at once.
    private static let window = 1024

    /// See `KeyValueStore`.
    public func getMany(_ keys: [[UInt8]], options: ReadOptions) async -> [Result<[UInt8]?, ShardKVError>] {
        let isHedged = options.isHedged ?? configuration.hedging
        let milliseconds = options.timeout?.milliseconds ?? timeoutMilliseconds
        return await many(keys) { key, done in
            cluster.get(GetRequest(key, options), isHedged: isHedged, timeoutMilliseconds: milliseconds) { result in
                done(result.map { $0.wasFound ? $0.value : nil }.mapError { ShardKVError($0) })
            }
        }
    }

    /// See `KeyValueStore`.
    public func performMany(
        _ operations: [KeyOperation],
        options: CallOptions
    ) async -> [Result<KeyOperation.Outcome, ShardKVError>] {
        let milliseconds = options.timeout?.milliseconds ?? timeoutMilliseconds
        return await many(operations) { operation, done in
            do throws(ShardKVError) {
                let request = try operation.mutation()
                return cluster.write(request, timeoutMilliseconds: milliseconds) { result in
                    done(result.map { KeyOperation.Outcome($0, of: operation) }.mapError { ShardKVError($0) })
                }
            } catch {
                done(.failure(error))
                return {}
            }
        }
    }

    /// Makes one call for each element, `window` calls at a time, and returns the results in order.
    /// - Parameter start: begins one call, and returns a closure that cancels it.
    private func many<Element, Output: Sendable>(
        _ elements: [Element],
        start: (Element, _ done: @escaping @Sendable (Result<Output, ShardKVError>) -> Void) -> @Sendable () -> Void
    ) async -> [Result<Output, ShardKVError>] {
        var results: [Result<Output, ShardKVError>] = []
        while results.count < elements.count, !Task.isCancelled {
            let part = elements[results.count...].prefix(Self.window)
            let gathering = Gathering<Result<Output, ShardKVError>>(count: part.count)
            var cancels: [@Sendable () -> Void] = []
            connections.writingOnce {
                cancels = part.enumerated().map { index, element in start(element) { gathering.put($0, at: index) } }
            }
            results += await withTaskCancellationHandler {
                await gathering.all
            } onCancel: { [cancels] in
                for cancel in cancels { cancel() }
            }
        }
        return results + repeatElement(.failure(.cancelled), count: elements.count - results.count)
    }
}

/// Collects a fixed number of values, which any thread may deliver, for one task that awaits them all.
private final class Gathering<Value: Sendable>: Sendable {
    private struct State {
        var values: [Value?]
        var missing: Int
        var waiter: UnsafeContinuation<Void, Never>?
    }

    private let state: Mutex<State>

    init(count: Int) { state = Mutex(State(values: Array(repeating: nil, count: count), missing: count)) }

    func put(_ value: Value, at index: Int) {
        state.withLock { state in
            state.values[index] = value
            state.missing -= 1
            return state.missing == 0 ? state.waiter : nil
        }?.resume()
    }

    var all: [Value] {
        get async {
            await withUnsafeContinuation { waiter in
                let isComplete = state.withLock { state in
                    state.waiter = waiter
                    return state.missing == 0
                }
                if isComplete { waiter.resume() }
            }
            return state.withLock { $0.values.map { $0! } }
        }
    }
}
