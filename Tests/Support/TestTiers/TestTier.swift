import Foundation

/// The size of a test's input: `small` in scripts/test.sh, and otherwise `full`. List the test with a `+` in
/// Tests/slow-tests.txt, so that CI also runs it in full.
package func inputSize<Size>(small: Size, full: Size) -> Size {
    ProcessInfo.processInfo.environment["SHARDKV_SMALL_INPUTS"] == "1" ? small : full
}
