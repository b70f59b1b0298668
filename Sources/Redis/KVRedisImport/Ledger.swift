/// What the import has written into the cluster. So reading an unchanged key again costs no write, and a key that is
/// gone at the source can be told to have expired, or to have been deleted.
struct Ledger {
    struct Entry: Equatable {
        /// For a key that the cluster has refused. It equals the entry of no value.
        static let unknown = Entry(digest: 0, deadline: .max)

        let digest: Int
        /// In milliseconds since 1970, or -1 if the key never expires.
        let deadline: Int

        static func of(_ value: Value) -> Entry { Entry(digest: value.digest | 1, deadline: value.deadline ?? -1) }
    }

    private var entries: [Int: [Name: Entry]] = [:]

    var databases: [Int] { Array(entries.keys) }

    func names(in database: Int) -> [[UInt8]] { entries[database]?.keys.map(\.bytes) ?? [] }

    /// - Parameter time: in milliseconds since 1970.
    func lasts(_ key: SourceKey, until time: Int) -> Bool {
        entries[key.database]?[Name(bytes: key.name)].map { $0.deadline < 0 || $0.deadline >= time } ?? false
    }

    /// The number of keys that have not expired at `time`, in milliseconds since 1970.
    func count(at time: Int) -> Int {
        entries.values.reduce(0) { sum, keys in sum + keys.values.count { $0.deadline < 0 || $0.deadline > time } }
    }

    func countWithoutTTL(in database: Int) -> Int { entries[database]?.values.count { $0.deadline < 0 } ?? 0 }

    /// - Parameter entry: nil if the key is absent.
    /// - Returns: the previous entry.
    @discardableResult
    mutating func record(_ entry: Entry?, for key: SourceKey) -> Entry? {
        guard let entry else { return entries[key.database]?.removeValue(forKey: Name(bytes: key.name)) }
        return entries[key.database, default: [:]].updateValue(entry, forKey: Name(bytes: key.name))
    }
}
