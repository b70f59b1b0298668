import KVCore
import KVWire

/// Adds to a counter, which is stored in decimal digits.
package struct IncrementWrite: WriteOperation {
    let request: IncrementRequest.Borrowed

    func check(_ rules: RequestRules) throws(Refusal) {
        try rules.check(request.key, value: 0, ttlMilliseconds: request.ttlMilliseconds)
        if request.amount == 0, !request.zeroAllowed {
            throw .invalid("the amount is 0 or missing: set it, or set zero_allowed")
        }
    }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        let item = draft.find(request.key)
        guard let counter = item.hasValue ? Int64(digits: item.value) : 0 else { throw .notACounter }
        response.wasFound = item.hasValue
        response.counter = counter
        let (sum, overflows) = counter.addingReportingOverflow(request.amount)
        if let limit = request.limit, overflows || (request.amount < 0 ? sum < limit : sum > limit) {
            response.isConditionFailed = true
        } else {
            guard !overflows else { throw .overflow(counter: counter) }
            let digits = sum.digits(in: draft.allocate(UInt8.self, count: Draft.maxDigits))
            draft.set(item, to: digits, ttlMilliseconds: request.ttlMilliseconds, keepsDeadline: true)
            response.counter = sum
        }
        response.version = item.version
        response.ttlMillisecondsRemaining = draft.ttlMillisecondsRemaining(of: item)
    }
}

extension Int64 {
    /// Parses decimal digits with an optional sign. Returns nil if they are malformed or overflow.
    fileprivate init?(digits: UnsafeRawBufferPointer) {
        let isNegative = digits.first == UInt8(ascii: "-")
        let first = isNegative || digits.first == UInt8(ascii: "+") ? 1 : 0
        guard digits.count > first, digits.count <= Draft.maxDigits else { return nil }
        self = 0
        for index in first..<digits.count {
            let digit = Int64(digits[index] &- UInt8(ascii: "0"))
            let (tens, isTooLong) = multipliedReportingOverflow(by: 10)
            let (sum, overflows) = tens.addingReportingOverflow(isNegative ? -digit : digit)
            guard digit <= 9, !isTooLong, !overflows else { return nil }
            self = sum
        }
    }

    /// Writes the number in decimal, right-aligned in the `Draft.maxDigits` bytes at `memory`, and returns the bytes
    /// written.
    fileprivate func digits(in memory: UnsafeMutablePointer<UInt8>) -> UnsafeRawBufferPointer {
        var rest = magnitude
        var first = Draft.maxDigits
        repeat {
            first -= 1
            memory[first] = UInt8(ascii: "0") + UInt8(rest % 10)
            rest /= 10
        } while rest > 0
        if self < 0 {
            first -= 1
            memory[first] = UInt8(ascii: "-")
        }
        return UnsafeRawBufferPointer(start: memory + first, count: Draft.maxDigits - first)
    }
}
