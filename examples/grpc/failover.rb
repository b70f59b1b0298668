# Defines `call`, which retries a request on the nodes in ARGV without applying a write twice. See docs/guides/grpc.md.
require "securerandom"
require "kv_services_pb"

ca, token = ENV.values_at("SHARDKV_TLS_CA", "SHARDKV_TOKEN")
TLS = ca ? GRPC::Core::ChannelCredentials.new(File.read(ca)) : :this_channel_is_insecure
OPTIONS = { "grpc.keepalive_time_ms" => 10_000, "grpc.keepalive_timeout_ms" => 5000,
            "grpc.use_local_subchannel_pool" => 1 }
ADDRESSES = ARGV.shuffle
METADATA = token ? { "authorization" => "Bearer #{token.strip}" } : {}

def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
def new_id = format("%012x%s", Time.now.to_f * 1000, SecureRandom.hex(10))
def dial = Kv::Kv::Stub.new(ADDRESSES.rotate!.first, TLS, channel_args: OPTIONS.dup)

MUTEX = Mutex.new
$node = dial
$budget = 100 # The retries that are left. Ten calls earn one.

def call(method, request)
  request.request_id = new_id if request.respond_to?(:request_id)
  give_up, backoff = now + 15, 0.02
  MUTEX.synchronize { $budget = [$budget + 0.1, 100].min }
  begin
    node = $node
    node.public_send(method, request, deadline: Time.now + 1, metadata: METADATA)
  rescue GRPC::Unavailable, GRPC::DeadlineExceeded, GRPC::Cancelled, GRPC::Internal
    sleep rand * backoff
    backoff = [2 * backoff, 1].min
    MUTEX.synchronize do
      $node = dial if $node.equal?(node) # Another thread may have moved on already.
      raise if now > give_up || $budget < 1
      $budget -= 1
    end
    retry
  end
end
