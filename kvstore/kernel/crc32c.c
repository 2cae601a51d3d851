/* CRC-32C (RFC 3720), with the instruction of x86-64 or arm64 if there is one, or with tables.
 *
 * google-crc32c has no interface for C, and calling it through Python would take the GIL.
 */

#include "crc32c.h"

#include <stdbool.h>

#define POLYNOMIAL 0x82F63B78u /* reflected */

/* by_byte[n][b] is the state after the byte b and n zero bytes. */
static uint32_t by_byte[8][256];

uint32_t crc32c_portable(uint32_t crc, const uint8_t *data, size_t size) {
    uint32_t state = ~crc;
    for (; size >= 8; data += 8, size -= 8) {
        uint64_t word = little64(data) ^ state;
        state = by_byte[7][word & 255] ^ by_byte[6][word >> 8 & 255] ^
                by_byte[5][word >> 16 & 255] ^ by_byte[4][word >> 24 & 255] ^
                by_byte[3][word >> 32 & 255] ^ by_byte[2][word >> 40 & 255] ^
                by_byte[1][word >> 48 & 255] ^ by_byte[0][word >> 56];
    }
    for (; size; data++, size--) state = by_byte[0][(state ^ *data) & 255] ^ state >> 8;
    return ~state;
}

static void prepare_portable(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t state = byte;
        for (int zeros = 0; zeros < 8; zeros++) {
            for (int bit = 0; bit < 8; bit++) state = state >> 1 ^ (state & 1 ? POLYNOMIAL : 0);
            by_byte[zeros][byte] = state;
        }
    }
}

/* These are polynomials modulo `POLYNOMIAL`, in which the highest bit stands for 1. */
uint32_t crc32c_multiply(uint32_t crc, uint32_t factor) {
    uint32_t product = 0;
    for (; factor; factor <<= 1) {
        product ^= crc & -(factor >> 31);
        crc = crc >> 1 ^ (POLYNOMIAL & -(crc & 1));
    }
    return product;
}

uint32_t crc32c_factor(size_t size) {
    uint32_t factor = 1u << 31;
    for (uint32_t power = factor >> 8; size; size >>= 1, power = crc32c_multiply(power, power)) {
        if (size & 1) factor = crc32c_multiply(factor, power);
    }
    return factor;
}

/* Inline assembly needs no compiler flag, which would let the instruction escape its test. */
#if defined(__x86_64__)
#define HAS_INSTRUCTION __builtin_cpu_supports("sse4.2")
static inline uint64_t add_word(uint64_t state, uint64_t word) {
    __asm__ volatile("crc32q %1, %0" : "+r"(state) : "r"(word));
    return state;
}
#elif defined(__aarch64__) && defined(__linux__)
#include <sys/auxv.h>
#define HAS_INSTRUCTION (getauxval(AT_HWCAP) & 1 << 7) /* HWCAP_CRC32 */
static inline uint64_t add_word(uint64_t state, uint64_t word) {
    __asm__ volatile(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(state) : "r"(word));
    return state;
}
#endif

#ifdef HAS_INSTRUCTION

/* The instruction takes three cycles, but one can start in each. So three lanes run side by side,
 * which together are nearly a page of 4 KiB.
 */
#define LANE_BYTES 1360
#define ROW_BYTES 40 /* of each lane; together about two cache lines */

static bool has_instruction;
/* A CRC is linear: after a lane of zeros, a state is the XOR of an entry for each of its bytes. */
static uint32_t after_lane[4][256];

static inline uint64_t skip_lane(uint64_t state) {
    return after_lane[0][state & 255] ^ after_lane[1][state >> 8 & 255] ^
           after_lane[2][state >> 16 & 255] ^ after_lane[3][state >> 24 & 255];
}

uint32_t crc32c_ahead(uint32_t crc, const uint8_t *data, size_t size, const uint8_t *ahead) {
    if (!has_instruction) return crc32c_portable(crc, data, size);
    uint64_t state = (uint32_t)~crc;
    for (; size >= 3 * LANE_BYTES; data += 3 * LANE_BYTES, size -= 3 * LANE_BYTES) {
        uint64_t second = 0, third = 0;
        for (size_t row = 0; row < LANE_BYTES; row += ROW_BYTES, ahead += 3 * ROW_BYTES) {
            __builtin_prefetch(ahead);
            __builtin_prefetch(ahead + 3 * ROW_BYTES / 2);
#pragma GCC unroll 5
            for (size_t word = 0; word < ROW_BYTES; word += 8) {
                const uint8_t *at = data + row + word;
                state = add_word(state, little64(at));
                second = add_word(second, little64(at + LANE_BYTES));
                third = add_word(third, little64(at + 2 * LANE_BYTES));
            }
        }
        state = skip_lane(skip_lane(state) ^ second) ^ third;
    }
    for (; size >= 8; data += 8, size -= 8) state = add_word(state, little64(data));
    return crc32c_portable(~(uint32_t)state, data, size);
}

void crc32c_prepare(void) {
    static const uint8_t zeros[LANE_BYTES];
    prepare_portable();
    for (int place = 0; place < 4; place++) {
        for (uint32_t byte = 0; byte < 256; byte++) {
            after_lane[place][byte] = ~crc32c_portable(~(byte << 8 * place), zeros, LANE_BYTES);
        }
    }
    has_instruction = HAS_INSTRUCTION;
}

#else

uint32_t crc32c_ahead(uint32_t crc, const uint8_t *data, size_t size, const uint8_t *ahead) {
    (void)ahead;
    return crc32c_portable(crc, data, size);
}

void crc32c_prepare(void) { prepare_portable(); }

#endif
