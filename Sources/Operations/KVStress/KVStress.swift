// KVStress puts a cluster under load, and checks its answers.
//
// A `StressRun` sends Gets and Sets to a `StressTarget` at fixed rates. Each value identifies the Set that wrote it, so
// a `KeyHistory` can tell whether any order of the Sets explains an answer. The result is a `StressSummary`.
