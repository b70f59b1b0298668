// KVCore defines the small value types that servers and clients share: versions, call ids, size limits, times to live
// and the hash that routes keys. Each clock has its own type of instant, so code that mixes two clocks does not
// compile.
//
// Start with `Version`, which orders a shard's writes, and `CallID`, which makes a write safe to retry.
