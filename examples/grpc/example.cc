// Reads and writes at one node with generated stubs alone, without retries: ./example HOST:PORT
#include <grpcpp/grpcpp.h>
#include <cstdlib>
#include <fstream>
#include <iostream>
#include "kv.grpc.pb.h"

static std::shared_ptr<grpc::ChannelCredentials> credentials() {
    const char *ca = std::getenv("SHARDKV_TLS_CA"), *token = std::getenv("SHARDKV_TOKEN");
    if (ca == nullptr) return grpc::InsecureChannelCredentials();
    grpc::SslCredentialsOptions options;
    std::getline(std::ifstream(ca), options.pem_root_certs, '\0');
    auto tls = grpc::SslCredentials(options);
    return token != nullptr ? grpc::CompositeChannelCredentials(tls, grpc::AccessTokenCredentials(token)) : tls;
}

int main(int count, char **arguments) {
    if (count != 2) {
        std::cerr << "give the gRPC address of a node, such as 127.0.0.1:9201" << std::endl;
        return 2;
    }
    auto store = kv::Kv::NewStub(grpc::CreateChannel(arguments[1], credentials()));
    kv::SetRequest set;
    set.set_key("pear");
    set.set_value("green");
    kv::SetResponse stored;
    grpc::ClientContext setting, getting;
    grpc::Status status = store->Set(&setting, set, &stored);
    kv::GetRequest get;
    get.set_key("pear");
    kv::GetResponse answer;
    if (status.ok()) status = store->Get(&getting, get, &answer);
    std::cout << (status.ok() ? answer.value() : status.error_message()) << std::endl;
    return !status.ok();
}
