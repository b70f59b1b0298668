/// A block size of the slab allocator. Sizes step by 8 bytes up to 128 bytes. Above that, each doubling has 8 classes
/// up to 1 KiB and 16 classes beyond, so rounding up wastes at most about 12 % of a block. Requests above
/// `largestBytes` get whole pages instead.
struct SizeClass {
    var index: Int

    static let largestBytes = 56 << 10
    static let count = 129

    /// The class of a request of 1...`largestBytes` bytes.
    init(bytes: Int) {
        if bytes <= 128 {
            index = max(0, (bytes + 7) >> 3 - 4)
            return
        }
        let last = bytes - 1
        let exponent = Int.bitWidth - 1 - last.leadingZeroBitCount
        if bytes <= 1024 {
            index = Self.firstEighth + (exponent - 7) << 3 + last >> (exponent - 3) - 8
        } else {
            index = Self.firstSixteenth + (exponent - 10) << 4 + last >> (exponent - 4) - 16
        }
    }

    init(index: Int) {
        self.index = index
    }

    var usesLargeSlabs: Bool { index >= Self.firstLarge }

    /// The size and alignment of the class's slabs.
    var slabBytes: Int { usesLargeSlabs ? SlabSource.largeSlabBytes : SlabSource.smallSlabBytes }

    /// The largest request of this class.
    var requestBytes: Int {
        if index < Self.firstEighth { return (index + 4) << 3 }
        if index < Self.firstSixteenth {
            let step = index - Self.firstEighth
            return (step & 7 + 9) << (step >> 3 + 4)
        }
        let step = index - Self.firstSixteenth
        return (step & 15 + 17) << (step >> 4 + 6)
    }

    private static let firstEighth = 13
    private static let firstSixteenth = 37
    /// The first class above 4 KiB.
    static let firstLarge = 69
}
