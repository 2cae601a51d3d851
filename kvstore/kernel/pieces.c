/* Finds the pieces of a value. backend/pieces.py describes them, and `whole_value` in
 * backend/checked_file.py is the model.
 */

#include "nodes.h"

static void add_page(Call *call, Pieces *pieces, uint64_t number) {
    if (pieces->count == pieces->capacity) {
        pieces->capacity = Py_MAX(16, 4 * pieces->capacity);
        PiecePage *pages = allocate(call, pieces->capacity * sizeof *pages);
        if (pieces->count) memcpy(pages, pieces->pages, pieces->count * sizeof *pages);
        pieces->pages = pages;
    }
    pieces->pages[pieces->count++].number = number;
}

void find_pieces(Call *call, Pieces *pieces, const uint8_t *leaf, ptrdiff_t index, Record *record) {
    Span key = {pieces->key, PIECE_KEY_BYTES};
    Record piece = *record;
    memcpy(pieces->key, record->key.data, RECORD_KEY_BYTES);
    record->key.data = pieces->key; /* another leaf may take the place of its own */
    record->is_in_pieces = true;
    pieces->count = 0;
    pieces->tail = NULL;
    add_page(call, pieces, piece.overflow);
    while (piece.value_bytes == piece_bytes(call) && !piece.value) {
        for (int at = 0; at < PIECE_KEY_BYTES - RECORD_KEY_BYTES; at++) {
            pieces->key[PIECE_KEY_BYTES - 1 - at] = (uint8_t)(pieces->count >> 8 * at);
        }
        if (++index == node_count(leaf)) {
            leaf = pieces->leaf_of(pieces->owner, key);
            index = search(call, leaf, key, 0, true);
            if (index == node_count(leaf)) return;
        }
        record_at(call, leaf, index, &piece);
        if (compare(piece.key, key)) return;
        if (piece.value_bytes > piece_bytes(call)) fail(call, MALFORMED);
        record->value_bytes += piece.value_bytes;
        if (piece.value) pieces->tail = piece.value;
        else add_page(call, pieces, piece.overflow);
    }
}
