internal import KVHistory
internal import KVRegistry
import KVReplica
import KVServerProtocol
internal import KVShardMap
internal import KVStorage

extension Scenario {
    /// The sizes at which a node splits, compacts and trims. Those for memory default to a server's.
    struct Thresholds: Sendable {
        var storage = StorageShape()
        var journalBytes: Int?
        /// The room for records in a file of the write-ahead log, which is always tiny.
        var logFileBytes = 16 << 10
        /// The size of a copy's pages, if the scenario `hasSmallPages`.
        var copyPageBytes = 1
        /// The size of a page of the deduplication table, or nil to use that of the node's slices.
        var callPageBytes: Int?
        /// How many bytes of the log's records share a checksum.
        var logFrameBytes = 1 << 10
        /// The slices of all nodes. If it is nil, every other process adopts views and merges pages in tiny ones.
        var slices: SliceSizes?
        /// The most requests of a connection that a node handles together.
        var batchSize = ServerConnection.batchLimit
        /// The nodes' working memory while the faults last, or nil for that of a server.
        var workingBytes: Int?
    }

    /// Where the counters of a cluster stand when its history begins.
    struct Age: Sendable {
        /// The time since 1970, which the numbers of views follow. It is early in 2026 by default.
        var milliseconds: UInt64 = 1_767_226_600_000
        var registryRevision: UInt64 = 0
        /// The number in the call ids of the callers that use no library.
        var callNumber: UInt64 = 0
    }

    /// Many sessions that are written once, and later replaced by new ones, a batch at a time.
    struct Population: Sendable {
        static let batchSize = 8

        var batchCount: Int
        var valueBytes: Int
        /// The length to which shorter keys are padded.
        var keyBytes = 0
        /// One shard has all batches.
        var isInOneShard = false
        /// The mean time between two replacements of a batch.
        var pauseMilliseconds: Int
        /// How often all sessions are replaced before the faults begin.
        var age: Int
        /// Each node's limit for records, or nil if it has none.
        var limitBytes: Int?

        /// What a batch takes in memory, with its keys.
        var batchBytes: Int { Self.batchSize * MemoryChecker.footprint(ofRecordBytes: max(16, keyBytes) + valueBytes) }
        /// What all batches take at most.
        var estimatedBytes: Int { batchCount * batchBytes + MemoryChecker.partlyUsedSlabBytes }
    }

    /// Some counters pass 2^32 during the history. Others are near their ends: the views a year before the clock stops
    /// counting them, and the registry a hundred rebuilds before its last one.
    mutating func drawAge() {
        var random = SeededRandom.stream(48, of: seed)
        if random.chance(0.3) {
            let view: UInt64 = random.chance(0.5) ? 1 << 32 - 48 : 1 << 35 - 16 * 365 * 86_400
            age.milliseconds = 1_767_225_600_000 + view * 1000 / 16
        }
        if random.chance(0.3) {
            let generation = random.chance(0.5) ? 0 : RegistryGeneration.last - 100
            age.registryRevision = RegistryGeneration.base(of: generation) + 1 << 32 - UInt64(random.number(5...40))
        }
        if random.chance(0.3) { thresholds.logFileBytes = random.number(4...12) << 10 }
        if random.chance(0.5) { thresholds.copyPageBytes = random.number(50...5000) }
        if random.chance(0.3) { age.callNumber = [1 << 32, 1 << 63, .max - 100].randomElement(using: &random)! }
        if random.chance(0.3) { thresholds.logFrameBytes = random.number(4...12) << 6 }
    }

    /// Call it after `drawSizes`. Each size is tiny or not by itself, so that a tiny one hides no other.
    mutating func drawSlices() {
        var random = SeededRandom.stream(71, of: seed)
        guard shardCount <= 20, random.chance(0.6) else { return }
        func draw(_ size: inout Int, _ tiny: ClosedRange<Int>) { if random.chance(0.5) { size = random.number(tiny) } }
        let scale = sliceScale
        var slices = SliceSizes()
        draw(&slices.views, 1...2)
        draw(&slices.pageBytes, 64...512)
        draw(&slices.messageBytes, 512 * scale...2048 * scale)
        draw(&slices.callPageBytes, 2000 * scale...8000 * scale)
        draw(&slices.changeBytes, 100 * scale...2000 * scale)
        draw(&slices.journalLookups, 1...4)
        draw(&slices.maxScanNanoseconds, 400 * scale...1000 * scale)
        if random.chance(0.3) { slices.viewEntries = UInt32(random.number(40...200)) }
        thresholds.slices = slices
    }

    /// Whether the nodes may be short of memory until the faults end.
    var mayLackMemory: Bool {
        pauses[.littleMemory] != nil || population?.limitBytes != nil || thresholds.workingBytes != nil
    }

    /// Call it after `drawSlices`.
    mutating func drawLimits() {
        if has("smallBatches", chance: 0.3) { thresholds.batchSize = number("smallBatches", 1...3) }
        // All nodes may then refuse calls, which is more than a fault of one node.
        if reach > .oneNode, shardCount <= 20, has("workingMemory", chance: 0.15) {
            thresholds.workingBytes = 8192 << number("workingMemory", 0...5)
        }
        // The estimate is about a twelfth too high, so the fullest sessions reach the limit.
        if let population, population.limitBytes != nil, has("fullMemory", chance: 0.3) {
            let percent = number("fullMemory", 100...110)
            self.population?.limitBytes = population.estimatedBytes * 100 / percent
        }
        // The last calls must all succeed, so they need some room.
        if let population, let limit = population.limitBytes, population.estimatedBytes < limit * 9 / 10 {
            keepsMemoryLimit = has("lastingLimit")
            if hasDisks { endsWithPowerCut = has("lastPowerCut", chance: 0.5) }
            if endsWithPowerCut { self.population?.limitBytes = population.estimatedBytes * 10 / 9 }
        }
        guard var slices = thresholds.slices else { return }
        // A tombstone must outlive a request, which may take 30 leases.
        if has("shortTombstones", chance: 0.6) {
            slices.tombstoneMilliseconds = UInt64(number("shortTombstones", 15_100...17_000))
        }
        if has("shortSweeps", chance: 0.5) { slices.sweptEntries = number("shortSweeps", 1...3) }
        if has("shortExpiry", chance: 0.5) { slices.expiredBytes = number("shortExpiry", 1...40) }
        if has("fewMessages", chance: 0.3) { slices.windowMessages = number("fewMessages", 1...3) }
        if has("smallWindow", chance: 0.3) { slices.windowBytes = sliceScale * number("smallWindow", 100...2000) }
        if has("shortQueues", chance: 0.3) { slices.waitersOfShard = number("shortQueues", 1...2) }
        if has("fewWaiters", chance: 0.3) { slices.waitersOfLoop = number("fewWaiters", 1...3) }
        if has("smallWatches", chance: 0.5) { slices.watchBytes = sliceScale * number("smallWatches", 1500...4000) }
        // The Redis callers allow for subscribers that tiny journals disconnect.
        if thresholds.journalBytes != nil {
            if has("shortJournals", chance: 0.6) { slices.journalKeys = number("shortJournals", 2...8) }
            if has("journalGaps", chance: 0.3) { slices.journalBytesOfWrite = number("journalGaps", 1...150) }
        }
        thresholds.slices = slices
    }

    mutating func drawCopies() {
        guard shardCount <= 20 else { return }
        if load.contents.valueBytesMax == 0, has("smallCallPages", chance: 0.5) {
            thresholds.callPageBytes = number("smallCallPages", 1000...2500)
        }
        hasResumedCopy = nodes.count >= 3 && shardCount <= 4 && has("resumedCopy", chance: 0.8)
    }

    /// A population has more and larger records, and some histories have values of many kilobytes.
    private var sliceScale: Int { load.contents.valueBytesMax > 0 ? 32 : population == nil ? 1 : 4 }

    mutating func drawSizes() {
        var random = SeededRandom.stream(41, of: seed)
        let hasTurnover = pauses[.returnAfterTurnover] != nil
        let hasPopulation = (random.chance(0.18) || hasTurnover) && shardCount <= 20
        guard hasPopulation || random.chance(0.6) else { return }
        thresholds.storage.maxStripeCount = 1 << random.number(0...2)
        thresholds.storage.largestSegmentSizeCode = random.number(0...4)
        if random.chance(0.7) { thresholds.journalBytes = random.number(100...5000) }
        // With so few records, only slabs of the real size exhaust the limits of this fault.
        let hasLittleMemory = pauses[.littleMemory] != nil
        if !hasLittleMemory { thresholds.storage.maxSlabBytes = 512 }
        guard hasPopulation else { return }
        let isLimited =
            !hasLittleMemory && load.contents.valueBytesMax == 0 && nodes.count <= 3
            && (random.chance(0.7) || hasTurnover)
        var population = Population(
            batchCount: random.number(12...24),
            valueBytes: random.number(isLimited ? 1000...4000 : 200...1000),
            pauseMilliseconds: random.number(200...1000),
            age: random.number(0...1)
        )
        if has("recordSizes", chance: 0.5) { drawRecordSizes(of: &population) }
        population.isInOneShard = has("oneLargeShard", chance: 0.5)
        hasStutteringCopy = has("stutteringCopy", chance: 0.5)
        if isLimited { population.limitBytes = population.estimatedBytes * 100 / random.number(55...99) }
        thresholds.logFileBytes += 3 * population.batchBytes
        self.population = population
    }

    /// Keys and values are tiny, small or large, each by itself.
    private func drawRecordSizes(of population: inout Population) {
        var random = stream("recordSizes")
        population.keyBytes = random.number([1...1, 20...200, 1000...3000, 1000...3000].randomElement(using: &random)!)
        population.valueBytes = random.number([1...1, 1...1, 2...200, 1000...3000].randomElement(using: &random)!)
    }
}
