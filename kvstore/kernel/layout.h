/* The records of the keyspace's trees, as mvcc/layout.py and mvcc/key_value.py define them. */

#ifndef KVSTORE_LAYOUT_H
#define KVSTORE_LAYOUT_H

#include "kernel.h"

enum { LIVE, TOMBSTONE, DIRECTORY, ABRIDGED };

#define HEAD_BYTES 37
#define HISTORY_BYTES 13
#define PLACE_BYTES 16
#define CHUNK_BYTES 480

static inline void put_big64(uint8_t *at, uint64_t number) {
    for (int index = 0; index < 8; index++) at[index] = (uint8_t)(number >> (56 - 8 * index));
}

/* Writes the REVISIONS key of a head's own version, or of the previous version of a record. */
static inline void place_in(uint8_t place[PLACE_BYTES], const uint8_t header[HISTORY_BYTES]) {
    memcpy(place, header + 1, 8);
    memset(place + 8, 0, 4);
    memcpy(place + 12, header + 9, 4);
}

/* Removes `size` bytes from the start of `data`, and returns them. */
static inline Span take(Call *call, Span *data, uint64_t size) {
    if (size > data->size) fail(call, MALFORMED);
    Span taken = {data->data, (size_t)size};
    data->data += size;
    data->size -= (size_t)size;
    return taken;
}

/* Takes the tag of a KeyValue's field, and the varint after it: a number, or the field's size. */
static inline uint64_t take_field(Call *call, Span *data) {
    take(call, data, 1);
    uint64_t number = 0;
    for (int shift = 0; shift < 64; shift += 7) {
        uint8_t byte = *take(call, data, 1).data;
        number |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80) return number;
    }
    fail(call, MALFORMED);
}

/* Takes the first field of a KeyValue. */
static inline Span take_key(Call *call, Span *data) {
    return take(call, data, take_field(call, data));
}

#endif
