/* The nodes of a branch or a leaf, with bounds checked. backend/lmdb_page.py describes them. */

#ifndef KVSTORE_NODES_H
#define KVSTORE_NODES_H

#include "kernel.h"

#define BRANCH_PAGE 0x01
#define LEAF_PAGE 0x02
#define LONG_VALUE 0x01
#define NODE_HEADER_BYTES 8

static inline ptrdiff_t node_count(const uint8_t *page) {
    return ((ptrdiff_t)little16(page + 12) - PAGE_HEADER_BYTES) / 2;
}

/* Fails unless the page is of that kind, with at least one node and room for the offsets of all. */
static inline void check_nodes(Call *call, const uint8_t *page, bool is_leaf) {
    if (!(page[10] & (is_leaf ? LEAF_PAGE : BRANCH_PAGE)) || node_count(page) < 1 ||
        little16(page + 12) > call->page_bytes) {
        fail(call, MALFORMED);
    }
}

/* Returns the key of a node. The node's header precedes it, and its value follows. */
static inline Span key_at(Call *call, const uint8_t *page, ptrdiff_t index) {
    if (index < 0 || index >= node_count(page)) fail(call, MALFORMED);
    size_t offset = little16(page + PAGE_HEADER_BYTES + 2 * index) + NODE_HEADER_BYTES;
    if (offset > call->page_bytes) fail(call, MALFORMED);
    size_t size = little16(page + offset - 2);
    if (size > KEY_BYTES_MAX || size > call->page_bytes - offset) fail(call, MALFORMED);
    return (Span){page + offset, size};
}

static inline uint64_t child_at(Call *call, const uint8_t *page, ptrdiff_t index) {
    return little64(key_at(call, page, index).data - NODE_HEADER_BYTES) & 0xFFFFFFFFFFFF;
}

static inline void record_at(Call *call, const uint8_t *page, ptrdiff_t index, Record *record) {
    Span key = key_at(call, page, index);
    const uint8_t *node = key.data - NODE_HEADER_BYTES, *value = key.data + key.size;
    size_t size = little32(node), room = call->page_bytes - (size_t)(value - page);
    bool is_long = node[4] & LONG_VALUE;
    if ((is_long ? 8 : size) > room) fail(call, MALFORMED);
    *record = (Record){key, size, is_long ? NULL : value, is_long ? little64(value) : 0, false};
}

/* Returns the first index from `low` on whose key is above `key`, or with `or_equal` not below. */
static inline ptrdiff_t search(Call *call, const uint8_t *page, Span key, ptrdiff_t low,
                               bool or_equal) {
    ptrdiff_t high = node_count(page);
    while (low < high) {
        ptrdiff_t middle = (low + high) / 2;
        int order = compare(key_at(call, page, middle), key);
        if (order < 0 || (order == 0 && !or_equal)) low = middle + 1;
        else high = middle;
    }
    return low;
}

#endif
