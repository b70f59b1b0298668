#include "crc32c.h"

#include <string.h>

#if defined(__x86_64__)
#define WITH_CRC32C __attribute__((target("sse4.2")))
#define CRC32C_WORD(checksum, word) ((uint32_t)__builtin_ia32_crc32di(checksum, word))
#define CRC32C_BYTE(checksum, byte) __builtin_ia32_crc32qi(checksum, byte)

static int has_instruction(void) { return __builtin_cpu_supports("sse4.2"); }

#elif defined(__aarch64__)
#include <sys/auxv.h>
#define WITH_CRC32C __attribute__((target("crc")))
#define CRC32C_WORD(checksum, word) __builtin_arm_crc32cd(checksum, word)
#define CRC32C_BYTE(checksum, byte) __builtin_arm_crc32cb(checksum, byte)

static int has_instruction(void) { return (getauxval(AT_HWCAP) & (1 << 7)) != 0; }  // HWCAP_CRC32
#endif

#if defined(WITH_CRC32C)
WITH_CRC32C static uint32_t crc32c_by_instruction(uint32_t checksum, const unsigned char *next, size_t count) {
    uint32_t sum = ~checksum;
    for (; count >= 8; next += 8, count -= 8) {
        uint64_t word;
        memcpy(&word, next, 8);
        sum = CRC32C_WORD(sum, word);
    }
    for (; count > 0; next++, count--) sum = CRC32C_BYTE(sum, *next);
    return ~sum;
}
#endif

uint32_t linux_crc32c_portable(uint32_t checksum, const void *bytes, size_t count) {
    // What four bits at the low end do to the rest.
    static const uint32_t steps[16] = {
        0x00000000, 0x105ec76f, 0x20bd8ede, 0x30e349b1, 0x417b1dbc, 0x5125dad3, 0x61c69362, 0x7198540d,
        0x82f63b78, 0x92a8fc17, 0xa24bb5a6, 0xb21572c9, 0xc38d26c4, 0xd3d3e1ab, 0xe330a81a, 0xf36e6f75,
    };
    const unsigned char *next = bytes;
    uint32_t sum = ~checksum;
    for (; count > 0; next++, count--) {
        sum ^= *next;
        sum = sum >> 4 ^ steps[sum & 15];
        sum = sum >> 4 ^ steps[sum & 15];
    }
    return ~sum;
}

uint32_t linux_crc32c(uint32_t checksum, const void *bytes, size_t count) {
#if defined(WITH_CRC32C)
    if (has_instruction()) return crc32c_by_instruction(checksum, bytes, count);
#endif
    return linux_crc32c_portable(checksum, bytes, count);
}
