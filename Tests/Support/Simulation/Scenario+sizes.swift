internal import KVHistory
internal import KVSharding
internal import KVStorage

extension Scenario {
    /// The sizes at which a node splits, compacts and trims. Those for memory default to a server's.
    struct Thresholds: Sendable {
        var storage = StorageShape()
        var journalBytes: Int?
        /// The room for records in a file of the write-ahead log, which is always tiny.
        var logFileBytes = 16 << 10
    }

    /// Many sessions that are written once, and later replaced by new ones, a batch at a time.
    struct Population: Sendable {
        static let batchSize = 8

        var batchCount: Int
        var valueBytes: Int
        /// The mean time between two replacements of a batch.
        var pauseMilliseconds: Int
        /// How often all sessions are replaced before the faults begin.
        var age: Int
        /// Each node's limit for records, or nil if it has none.
        var limitBytes: Int?

        /// What a batch takes in memory, with its keys.
        var batchBytes: Int { Self.batchSize * MemoryChecker.footprint(ofRecordBytes: 16 + valueBytes) }
    }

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
        let bytes = population.batchCount * population.batchBytes + MemoryChecker.partlyUsedSlabBytes
        if isLimited { population.limitBytes = bytes * 100 / random.number(55...90) }
        thresholds.logFileBytes += 3 * population.batchBytes
        self.population = population
    }
}
