import KVCore
import KVDiskLog
import KVOperations
import KVRedisKeys

extension RecordArchive {
    /// Starts reading the newest value of each selected key, including expired values. Large Redis collections come
    /// last, each as one record.
    /// - Parameters:
    ///   - keysOnly: whether to leave out the values, and to yield all tombstones. Collections are then not checked.
    ///   - indexLimit: the approximate limit on the number of keys that are indexed in memory at a time.
    func batches(_ survey: Survey, keysOnly: Bool = false, indexLimit: Int = NewestRecords.bucketSize) -> RecordBatches
    {
        RecordBatches(readsAhead: readsAhead) { add throws(CommandFailure) in
            let trees = ArchivedTrees(bytes: survey.pageBytes)
            try forEachNewest(survey, indexLimit, withAllTombstones: keysOnly) { found, fraction in
                let record = Record(found, withValue: !keysOnly)
                if record.isDeleted || keysOnly {
                    if case .key = RecordRole(ofRecord: record.key) { add(record, fraction) }
                } else if !trees.keep(record) {
                    add(record, fraction)
                }
            }
            var faults: [String] = []
            for bucket in 0..<trees.bucketCount {
                for key in try trees.join(bucket, { add($0, 1) }) {
                    let fault =
                        "the collection \(Quoting.excerpt(record: key)) is incomplete (pages are missing), and was "
                        + "left out"
                    if let onDamage {
                        onDamage(fault)
                    } else {
                        faults.append("\(fault); add --allow-damage to continue anyway")
                    }
                }
            }
            return faults
        }
    }

    /// Calls `body` with the newest record of each key, if that is a value or a saved delete. If keys can repeat, it
    /// reads the files twice: first to index the newest records, and then for their values.
    private func forEachNewest(
        _ survey: Survey,
        _ indexLimit: Int,
        withAllTombstones: Bool,
        _ body: (LogRecord, _ fraction: Double) -> Void
    ) throws(CommandFailure) {
        func isChosen(_ key: UnsafeRawBufferPointer) -> Bool {
            if survey.layouts.isSpareCopy(key) { return false }
            guard let page = TreeRecordKey(key) else { return selection.includes(record: key) }
            return survey.selectedTrees.contains(TreeName(of: page))
        }
        var newest: NewestRecords?
        if !survey.hasDistinctKeys {
            newest = try NewestRecords(of: self, survey, bucketSize: indexLimit, where: isChosen)
        }
        let recordCount = survey.recordCount
        var first = 0
        for (index, directory) in survey.directories.enumerated() {
            let hasDeletes = withAllTombstones || directory.hasSavedWrites
            var failure: CommandFailure?
            try readAgain(index, survey) { entry, key, number in
                guard failure == nil, case .record(var record) = entry, record.kind == .live || hasDeletes else {
                    return
                }
                do throws(CommandFailure) {
                    if survey.hasDistinctKeys {
                        guard isChosen(key) else { return }
                    } else {
                        guard let state = try newest?.state(at: first + number) else { return }
                        record.deadline = state.deadline
                        record.version = state.version
                    }
                    body(record, Double(first + number + 1) / Double(recordCount))
                } catch { failure = error }
            }
            if let failure { throw failure }
            first += directory.recordCount
        }
    }
}
