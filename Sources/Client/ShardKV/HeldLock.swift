internal import Synchronization

/// A lock that the caller holds. It is renewed in the background until it is released or lost. If the last reference to
/// it is dropped before that, the renewals stop, and the lock expires.
public final class HeldLock: Sendable {
    private let holder: LockHolder
    private let lease: LockLease
    /// The task that renews the lock. It returns an error if the lock is lost. It is not a child task, because the
    /// renewals must go on while a cancelled caller finishes its work.
    fileprivate let renewals: Task<ShardKVError?, Never>
    fileprivate let isReleased = Atomic(false)

    fileprivate init(_ lease: LockLease, holder: LockHolder) {
        self.holder = holder
        self.lease = lease
        renewals = Task { await holder.keep(lease) }
    }

    deinit { renewals.cancel() }

    /// The fencing token. Each later holder of the lock has a greater one. Send it with every protected write, and have
    /// the receiver reject any token lower than the highest it has seen. It exceeds 2^53, so put it into JSON as a
    /// string. For writes to the lock's own shard use ``stillHeld``: each renewal gives the lock's key a new version,
    /// so a condition on the token would fail.
    public var token: Entry.Version { lease.token }

    /// The condition "I still hold this lock", for a transaction whose keys have the lock's `{tag}`.
    /// ```swift
    /// try await store.withLock("{report}:lock") { lock in
    ///     let outcome = try await store.transact(if: [lock.stillHeld], then: [.set("{report}:body", body)])
    ///     if !outcome.succeeded { print("the lock is lost, and nothing was written") }
    /// }
    /// ```
    /// The shard checks it in the same step as the writes, so it also stops a holder that was paused. It holds through
    /// all renewals, and never again once the lock has expired or been released, even if the same program takes the
    /// lock anew.
    public var stillHeld: Transaction.Check { .value(of: holder.key, is: holder.owner) }

    /// The value of the lock's key: the owner's name and a slash, if a name was given, and then a random suffix.
    public var owner: String { String(decoding: holder.owner, as: UTF8.self) }

    /// Whether the lock is still held. Once it is lost or released, this never becomes true again.
    public var isHeld: Bool { lease.isHeld }

    /// Releases the lock, even in a cancelled task. If the cluster cannot be reached, the lock expires. Further calls
    /// do nothing.
    /// - Throws: ABORTED if the lock was lost before.
    public func release() async throws(ShardKVError) {
        if isReleased.exchange(true, ordering: .relaxed) { return }
        let wasHeld = lease.isHeld
        let heldUntil = lease.heldUntil
        renewals.cancel()
        lease.giveUp()
        let loss = await renewals.value
        let wasOwner = await holder.release()
        if !wasHeld { throw loss ?? holder.lost(LockHolder.notRenewed) }
        if wasOwner == false, .now < heldUntil { throw holder.lost(LockHolder.notOwner) }
    }
}

/// The time for which an owner can rely on its lock.
private final class LockLease: Sendable {
    let token: Entry.Version
    private let end: Mutex<ContinuousClock.Instant>

    init(token: Entry.Version, end: ContinuousClock.Instant) {
        self.token = token
        self.end = Mutex(end)
    }

    var isHeld: Bool { end.withLock { .now < $0 } }

    /// Until when the lock is held without another renewal.
    var heldUntil: ContinuousClock.Instant { end.withLock { $0 } }

    func extend(until time: ContinuousClock.Instant) { end.withLock { if .now < $0 { $0 = time } } }

    func giveUp() { end.withLock { $0 = min($0, .now) } }
}

extension KeyValueStore {
    /// Waits for a lock, and returns a handle to release later. The parameters are those of `withLock`.
    ///
    /// Prefer `withLock` where the work fits into a closure: `withLock` cancels the work if the lock is lost, and a
    /// handle does not.
    /// - Throws: DEADLINE_EXCEEDED if another owner kept the lock for the whole wait; otherwise the same errors as
    ///   `set`.
    public func acquireLock(
        _ key: some ByteRepresentable,
        owner: String? = nil,
        ttl: Duration = .seconds(10),
        wait: Duration? = nil
    ) async throws(ShardKVError) -> HeldLock {
        try KeyOperation.check(ttl: ttl)
        let suffix = (0..<2).map { _ in String(UInt64.random(in: 1 << 60 ... .max), radix: 16) }.joined()
        let value = owner.map { "\($0)/\(suffix)" } ?? suffix
        let holder = LockHolder(store: self, key: key.bytes, ttl: ttl, owner: value.bytes)
        return HeldLock(try await holder.acquire(wait: wait), holder: holder)
    }

    /// Waits for a lock, runs `body` while renewing the lock in the background, and then releases the lock.
    /// ```swift
    /// try await store.withLock("lock:report") { lock in
    ///     try await database.save(report, fence: lock.token)
    /// }
    /// ```
    /// Waiters get the lock in the order in which they came. If the lock is lost, the task of `body` is cancelled. If
    /// the cluster is unreachable, the cancellation comes a tenth of `ttl` before another caller can get the lock. The
    /// lock is not reentrant.
    /// - Parameters:
    ///   - key: the lock's key. Its value names the owner.
    ///   - owner: a human-readable name, such as the host name. A random suffix is added, so callers with the same name
    ///     still exclude each other.
    ///   - ttl: how long the lock outlives a holder that dies. Below 5 s, a failover may cost the holder its lock.
    ///   - wait: how long to wait for the lock. Zero tries once, and nil waits indefinitely.
    ///   - body: runs in a child task.
    /// - Returns: what `body` returns.
    /// - Throws: DEADLINE_EXCEEDED if another owner kept the lock for the whole wait; ABORTED if the lock was lost
    ///   before `body` ended; otherwise the error of `body`, or the same errors as `set`.
    public func withLock<Output: Sendable>(
        _ key: some ByteRepresentable,
        owner: String? = nil,
        ttl: Duration = .seconds(10),
        wait: Duration? = nil,
        _ body: @escaping @Sendable (HeldLock) async throws -> Output
    ) async throws -> Output {
        let lock = try await acquireLock(key, owner: owner, ttl: ttl, wait: wait)
        let result = await withTaskGroup(of: Result<Output, any Error>?.self) { group in
            group.addTask {
                _ = await lock.renewals.value
                return nil
            }
            group.addTask {
                do { return .success(try await body(lock)) } catch { return .failure(error) }
            }
            let first = await group.next()!
            lock.renewals.cancel()
            if !lock.isReleased.load(ordering: .relaxed) { group.cancelAll() }
            let second = await group.next()!
            return (first ?? second)!
        }
        try await lock.release()
        return try result.get()
    }
}

/// Acquires, renews and releases a lock for one owner.
///
/// The primary starts a time to live when it executes a request, and its answer may come much later. So the holder
/// counts its time from the moment at which it sent the request.
private struct LockHolder: Sendable {
    static let notOwner = "it has expired, or somebody has deleted or changed its key"
    static let notRenewed = "it was not renewed in time"
    private static let longestWait = Duration.seconds(10)

    let store: any KeyValueStore
    let key: [UInt8]
    let ttl: Duration
    let owner: [UInt8]

    /// The part of the time to live on which the holder relies. The remainder gives it time to stop its work.
    private var usable: Duration { ttl * 0.9 }
    private var renewalInterval: Duration { ttl / 4 }

    func lost(_ cause: String) -> ShardKVError { ShardKVError(.aborted, "the lock is lost: \(cause)") }

    func acquire(wait: Duration?) async throws(ShardKVError) -> LockLease {
        let end = wait.map { ContinuousClock.now + $0 }
        var ticket = 0 as UInt64
        var retries = Retries()
        var mayOwn = false
        do throws(ShardKVError) {
            while true {
                let sent = ContinuousClock.now
                let left = end.map { max(.zero, min(Self.longestWait, $0 - sent)) } ?? Self.longestWait
                let claim = LockClaim(key: key, owner: owner, ttl: ttl, wait: left, ticket: ticket)
                let outcome: LockClaim.Outcome
                do { outcome = try await store.claim(claim, options: CallOptions()) } catch {
                    mayOwn = mayOwn || error.isIndeterminate
                    // Fail fast if the cluster has never answered, because its address may be wrong.
                    guard ticket != 0 || mayOwn else { throw error }
                    try await retries.pause(after: error, until: end)
                    continue
                }
                switch outcome {
                case .granted(let token):
                    mayOwn = true
                    if let lock = try await confirm(token, sent: sent) { return lock }
                case .refused(let other, let place):
                    ticket = place
                    guard let end, .now >= end else { continue }
                    let name = String(decoding: other.prefix(64), as: UTF8.self)
                    var busy = ShardKVError(
                        .deadlineExceeded,
                        name.isEmpty
                            ? "an earlier waiter is next in line for the lock" : "the lock has another owner: \(name)"
                    )
                    busy.isLockBusy = true
                    throw busy
                }
            }
        } catch {
            if mayOwn { _ = await release() }
            throw error
        }
    }

    /// Returns the lease of a lock that was just granted. After a long wait the holder cannot tell when the time to
    /// live started, so it renews the lock first.
    /// - Returns: nil if the caller must ask for the lock again.
    private func confirm(_ token: Entry.Version, sent: ContinuousClock.Instant) async throws(ShardKVError) -> LockLease?
    {
        if .now < sent + renewalInterval { return LockLease(token: token, end: sent + usable) }
        let renewed = ContinuousClock.now
        do { guard try await renew(timeout: nil) else { return nil } } catch {
            if error.isTemporary { return nil }
            throw error
        }
        let lock = LockLease(token: token, end: renewed + usable)
        guard lock.isHeld else { throw lost("a call took longer than the lock's TTL of \(ttl); raise the TTL") }
        return lock
    }

    /// Renews the lock until it is lost, or the task is cancelled.
    /// - Returns: the reason why the lock was lost, or nil if the task was cancelled.
    func keep(_ lock: LockLease) async -> ShardKVError? {
        var retries = Retries()
        var cause = Self.notRenewed
        while true {
            do { try await Task.sleep(until: lock.heldUntil - usable + renewalInterval) } catch { return nil }
            let sent = ContinuousClock.now
            guard sent < lock.heldUntil else { return lost(cause) }
            do {
                guard try await renew(timeout: min(lock.heldUntil - sent, Self.longestWait)) else {
                    lock.giveUp()
                    return lost(Self.notOwner)
                }
                lock.extend(until: sent + usable)
                retries = Retries()
            } catch {
                // Retry after any error, because the lock stays held until its lease expires.
                cause = "it could not be renewed: \(error)"
                try? await retries.pause(after: ShardKVError(.unavailable, cause), until: lock.heldUntil)
            }
        }
    }

    /// Releases the lock, even in a cancelled task. If the release fails, the lock expires by itself.
    /// - Returns: whether the caller was still the owner, or nil if the request failed.
    func release() async -> Bool? {
        await Task { try? await store.delete(key, if: .value(owner)) }.value
    }

    private func renew(timeout: Duration?) async throws(ShardKVError) -> Bool {
        try await store.touch(key, ttl: ttl, if: .value(owner), timeout: timeout)
    }
}
