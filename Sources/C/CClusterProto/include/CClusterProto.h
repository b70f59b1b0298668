#ifndef C_CLUSTER_PROTO_H
#define C_CLUSTER_PROTO_H

// First, so that the types of protobuf-c and of kv.proto belong to their own modules alone.
#include "CKeyValueProto.h"

#include "admin.pb-c.h"
#include "peer.pb-c.h"

static inline const ProtobufCServiceDescriptor *kv_admin_service_descriptor(void) {
    return &kv__admin_service__descriptor;
}
static inline const ProtobufCServiceDescriptor *kv_peer_service_descriptor(void) {
    return &kv__peer_service__descriptor;
}

#endif
