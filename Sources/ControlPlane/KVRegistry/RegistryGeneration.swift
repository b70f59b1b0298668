/// Each rebuild of a registry begins a new generation; a cluster begins with generation 0. A revision includes its
/// generation, so revisions keep growing even if the store beneath starts from nothing.
package enum RegistryGeneration {
    /// The revisions of one generation. A store that takes a thousand writes a second needs 30 years for them.
    private static let span: UInt64 = 1_000_000_000_000

    /// The greatest generation. Its revisions are still exact in every JSON implementation.
    package static let last: UInt64 = 9000

    package static func of(_ revision: UInt64) -> UInt64 { revision / span }

    /// The generation of the newest entry, or 0 if there is none.
    package static func of(_ entries: [RegistryEntry]) -> UInt64 { of(entries.lazy.map(\.revision).max() ?? 0) }

    /// The revision that precedes a generation's first write.
    package static func base(of generation: UInt64) -> UInt64 { generation * span }
}
