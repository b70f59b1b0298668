import Foundation

/// This machine's clocks, in milliseconds.
enum MachineTime {
    static var monotonic: UInt64 { DispatchTime.now().uptimeNanoseconds / 1_000_000 }
    /// Since 1970.
    static var wall: UInt64 { UInt64(Date().timeIntervalSince1970 * 1000) }
}
