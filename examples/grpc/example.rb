# Increments a counter and holds a lock with generated stubs alone: ruby -I STUBS example.rb HOST:PORT…
require_relative "failover"

puts "visits: #{call(:increment, Kv::IncrementRequest.new(key: "visits", amount: 1)).counter}"

key, owner, ttl_ms = "lock:report", SecureRandom.hex(16), 10_000
ours = Kv::Condition.new(value: owner)
ticket = valid_until = 0
begin
  until now < valid_until
    sent = now
    answer = call(:lock, Kv::LockRequest.new(key:, owner:, ttl_ms:, wait_ms: 500, ticket:))
    ticket = answer.ticket
    valid_until = sent + ttl_ms / 1000.0 unless answer.condition_failed
  end
  puts "fencing token: #{answer.version}"
  3.times do
    sleep 0.1 # a step of the work, shorter than a third of the TTL
    sent = now
    renewal = call(:touch, Kv::TouchRequest.new(key:, ttl_ms:, condition: ours))
    raise "the lock is lost" if renewal.condition_failed || now >= sent + ttl_ms / 1000.0
  end
ensure
  call(:delete, Kv::DeleteRequest.new(key:, condition: ours))
end
