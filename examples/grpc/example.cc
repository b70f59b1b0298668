// Reads and writes with generated stubs alone: ./example HOST:PORT…
#include <grpcpp/grpcpp.h>
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <iostream>
#include <random>
#include <thread>
#include "kv.grpc.pb.h"

using namespace std::chrono;

static std::shared_ptr<grpc::ChannelCredentials> credentials() {
    const char *ca = std::getenv("SHARDKV_TLS_CA"), *token = std::getenv("SHARDKV_TOKEN");
    if (ca == nullptr) return grpc::InsecureChannelCredentials();
    grpc::SslCredentialsOptions options;
    std::getline(std::ifstream(ca), options.pem_root_certs, '\0');
    auto tls = grpc::SslCredentials(options);
    return token != nullptr ? grpc::CompositeChannelCredentials(tls, grpc::AccessTokenCredentials(token)) : tls;
}

static std::string new_id() {
    std::random_device random;
    unsigned long long now = duration_cast<milliseconds>(system_clock::now().time_since_epoch()).count();
    char id[40];
    std::snprintf(id, sizeof(id), "%012llx%08x%08x%04x", now, random(), random(), random() & 0xffff);
    return id;
}

// Calls one node until it fails, and then dials anew. Each thread needs its own Cluster.
class Cluster {
public:
    explicit Cluster(std::vector<std::string> addresses) : addresses_(std::move(addresses)) { dial(); }

    // Retries for 15 s. A write must have a request id.
    template <typename Method, typename Request, typename Response>
    grpc::Status call(Method method, const Request &request, Response *response) {
        auto give_up = steady_clock::now() + 15s;
        budget_ = std::min(budget_ + 0.1, 100.0);
        for (auto backoff = 20ms;; backoff = std::min(2 * backoff, 1000ms)) {
            grpc::ClientContext context;
            context.set_deadline(system_clock::now() + 1s);
            grpc::Status status = (stub_.get()->*method)(&context, request, response);
            if (!is_transient(status.error_code())) return status;
            dial();
            std::this_thread::sleep_for(milliseconds(random_() % backoff.count()));
            if (budget_ < 1 || steady_clock::now() > give_up) return status;
            budget_ -= 1;
        }
    }

private:
    static bool is_transient(grpc::StatusCode code) {
        return code == grpc::UNAVAILABLE || code == grpc::DEADLINE_EXCEEDED || code == grpc::CANCELLED ||
               code == grpc::INTERNAL;
    }

    void dial() {
        grpc::ChannelArguments options;
        options.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, 10000);
        options.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, 5000);
        options.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);  // Otherwise it would share the old connection.
        const std::string &address = addresses_[turn_++ % addresses_.size()];
        stub_ = kv::Kv::NewStub(grpc::CreateCustomChannel(address, credentials(), options));
    }

    std::vector<std::string> addresses_;
    std::random_device random_;
    size_t turn_ = random_();
    double budget_ = 100;  // The retries that are left. Ten calls earn one.
    std::unique_ptr<kv::Kv::Stub> stub_;
};

int main(int count, char **arguments) {
    if (count < 2) {
        std::cerr << "give the gRPC addresses of some nodes, such as 127.0.0.1:9200 127.0.0.1:9201" << std::endl;
        return 2;
    }
    Cluster cluster(std::vector<std::string>(arguments + 1, arguments + count));
    kv::SetRequest set;
    set.set_key("pear");
    set.set_value("green");
    set.set_request_id(new_id());
    kv::SetResponse stored;
    grpc::Status status = cluster.call(&kv::Kv::Stub::Set, set, &stored);
    kv::GetRequest get;
    get.set_key("pear");
    kv::GetResponse answer;
    if (status.ok()) status = cluster.call(&kv::Kv::Stub::Get, get, &answer);
    std::cout << (status.ok() ? answer.value() : status.error_message()) << std::endl;
    return !status.ok();
}
