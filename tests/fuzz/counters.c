/* Counts the edges that -fsanitize-coverage=trace-pc reports, in the form that libFuzzer reads.
 * GCC has no other instrumentation, and libFuzzer does not support this one.
 */

#include <stdint.h>

uint8_t edge_counters[1 << 16];

__attribute__((visibility("hidden"))) void __sanitizer_cov_trace_pc(void) {
    static uint16_t previous;
    uintptr_t offset = (uintptr_t)__builtin_return_address(0) - (uintptr_t)edge_counters;
    uint16_t block = (uint32_t)offset * 2654435761u >> 16;
    uint8_t *counter = &edge_counters[block ^ previous];
    *counter += *counter < UINT8_MAX;
    previous = block >> 1;
}
