/// How much of a long job a node does at once. Requests that need the same lock or thread wait for one slice, which
/// takes about a millisecond.
package struct SliceSizes: Sendable {
    /// The number of views (replica lists of shards) that are adopted together.
    let views: Int
    /// How much of a copied page is merged together, counted by the memory that its records take.
    let pageBytes: Int

    package init(views: Int = 32, pageBytes: Int = 16 << 10) {
        precondition(views > 0 && pageBytes > 0, "a slice makes progress")
        self.views = views
        self.pageBytes = pageBytes
    }
}
