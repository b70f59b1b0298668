/// The bounds that hold for a request of any method, besides the limit on its size.
@usableFromInline
package enum RequestCost {
    /// Nodes do not resend a larger request after its receiver has fallen silent. The request may have been the cause,
    /// and would then stop one node after another.
    package static var maxResentBytes: Int { 2 << 20 }

    /// The memory that decoding may take beyond the size of the request. Each field takes some, so this also bounds the
    /// number of fields, and with it the time to decode and to visit them.
    @inlinable package static var maxDecodingBytes: Int { 4 << 20 }
}
