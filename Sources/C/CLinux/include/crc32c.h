// CRC-32C (Castagnoli), by the processor's own instruction where it has one.
#ifndef CRC32C_H
#define CRC32C_H

#include <stddef.h>
#include <stdint.h>

// The checksum of some bytes and of those that follow them, of which `checksum` is the one of the first; 0 = there are
// none.
uint32_t linux_crc32c(uint32_t checksum, const void *bytes, size_t count);

// The same without the instruction, for processors that lack it.
uint32_t linux_crc32c_portable(uint32_t checksum, const void *bytes, size_t count);

#endif
