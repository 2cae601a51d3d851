#ifndef KVSTORE_CRC32C_H
#define KVSTORE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/* Builds the tables and looks for the processor's instruction. Call it first, and once. */
void crc32c_prepare(void);

/* Like `crc32c`, and meanwhile prefetches `size` bytes at `ahead`, which cannot raise a signal. */
uint32_t crc32c_ahead(uint32_t crc, const uint8_t *data, size_t size, const uint8_t *ahead);

/* Returns the CRC-32C of what `crc` covers, followed by `data`. That of nothing is 0. */
static inline uint32_t crc32c(uint32_t crc, const uint8_t *data, size_t size) {
    return crc32c_ahead(crc, data, size, data);
}

/* The CRC of A and then B is `crc32c_multiply(crc of A, crc32c_factor(size of B)) ^ crc of B`. */
uint32_t crc32c_factor(size_t size);
uint32_t crc32c_multiply(uint32_t crc, uint32_t factor);

/* Like `crc32c`, without the processor's instruction. */
uint32_t crc32c_portable(uint32_t crc, const uint8_t *data, size_t size);

/* Compilers turn these into single loads, at any alignment. */
static inline uint32_t little16(const uint8_t *at) { return at[0] | (uint32_t)at[1] << 8; }
static inline uint32_t little32(const uint8_t *at) { return little16(at) | little16(at + 2) << 16; }
static inline uint64_t little64(const uint8_t *at) {
    return little32(at) | (uint64_t)little32(at + 4) << 32;
}

#endif
