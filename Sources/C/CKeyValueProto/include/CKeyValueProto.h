#ifndef C_KEY_VALUE_PROTO_H
#define C_KEY_VALUE_PROTO_H

// First, so that protobuf-c's types belong to its module alone. Otherwise Swift sees each of them twice.
#include "../../CProtobufC/shim.h"

#include "kv.pb-c.h"

// Swift copies an imported global, and a descriptor is known by its address: so it is asked for by a call.
static inline const ProtobufCServiceDescriptor *kv_service_descriptor(void) { return &kv__kv__descriptor; }

#endif
