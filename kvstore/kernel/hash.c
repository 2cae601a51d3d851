/* One step of HashKV. mvcc/hash.py is the model, and describes what is hashed. */

#include "layout.h"

#define DIRECTORY_BYTES 8
/* What precedes a KeyValue on the first of its overflow pages. */
#define HEADERS_BYTES (PAGE_HEADER_BYTES + HISTORY_BYTES)

typedef struct {
    Call call;
    Tree history, heads, long_heads;
    Cursor cursor;
    Span start, end;
    unsigned long long compacted;
    Span replaced; /* places, in ascending order */
    unsigned int crc;
    uint32_t first_factor, page_factor; /* for a page without and with `HEADERS_BYTES` */
    uint32_t piece_factor;
    Py_ssize_t work_max;
} Hash;

static bool is_replaced(const Hash *hash, const uint8_t *place) {
    size_t low = 0, high = hash->replaced.size / PLACE_BYTES;
    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = memcmp(hash->replaced.data + middle * PLACE_BYTES, place, PLACE_BYTES);
        if (!order) return true;
        if (order < 0) low = middle + 1;
        else high = middle;
    }
    return false;
}

/* Whether `place` is the latest version of `key`, which may be long. */
static bool is_head(Hash *hash, const uint8_t *place, Span key) {
    Call *call = &hash->call;
    Tree *tree = &hash->heads;
    uint8_t tree_key[DIRECTORY_BYTES + CHUNK_BYTES];
    for (size_t prefix_bytes = 0;; prefix_bytes = DIRECTORY_BYTES, tree = &hash->long_heads) {
        Span chunk = take(call, &key, Py_MIN(key.size, CHUNK_BYTES));
        memcpy(tree_key + prefix_bytes, chunk.data, chunk.size);
        Record record;
        if (!tree_get(tree, (Span){tree_key, prefix_bytes + chunk.size}, &record)) return false;
        Span value = value_of(tree, &record, HISTORY_BYTES);
        if (chunk.size < CHUNK_BYTES) {
            uint8_t latest[PLACE_BYTES];
            place_in(latest, take(call, &value, HISTORY_BYTES).data);
            return !memcmp(latest, place, PLACE_BYTES);
        }
        memcpy(tree_key, take(call, &value, 1 + DIRECTORY_BYTES).data + 1, DIRECTORY_BYTES);
    }
}

/* Extends `crc` by a KeyValue. Each page that it fills has just been verified, so its checksum can
 * stand for it, which saves a second pass.
 */
static uint32_t add_key_value(Hash *hash, uint32_t crc, const Record *record, Span key_value) {
    Call *call = &hash->call;
    size_t pages = record->value ? 0 : (HEADERS_BYTES + key_value.size) / call->page_bytes;
    if (record->is_in_pieces) pages = Py_MIN(pages, 1); /* the others have headers: see below */
    if (pages) {
        crc ^= crc32c(0, key_value.data - HEADERS_BYTES, HEADERS_BYTES); /* cancels them */
        take(call, &key_value, pages * call->page_bytes - HEADERS_BYTES);
    }
    for (size_t page = 0; page < pages; page++) {
        crc = crc32c_multiply(crc, page ? hash->page_factor : hash->first_factor);
        crc ^= checksum_of(call, record->overflow + page);
    }
    for (size_t page = 1; record->is_in_pieces && key_value.size >= piece_bytes(call); page++) {
        const Pieces *pieces = &hash->history.pieces;
        if (page == pieces->count) fail(call, MALFORMED);
        crc ^= crc32c(0, pieces->pages[page].header, PAGE_HEADER_BYTES);
        crc = crc32c_multiply(crc, hash->piece_factor);
        crc ^= checksum_of(call, pieces->pages[page].number);
        take(call, &key_value, piece_bytes(call));
    }
    return crc32c(crc, key_value.data, key_value.size);
}

static void add_record(Hash *hash, const Record *record) {
    Call *call = &hash->call;
    const uint8_t *place = record->key.data;
    if (record->key.size != PLACE_BYTES) fail(call, MALFORMED);
    Span key_value = value_of(&hash->history, record, SIZE_MAX);
    bool is_live = take(call, &key_value, HISTORY_BYTES).data[0] == LIVE;
    Span after_key = key_value, key = take_key(call, &after_key);
    if (big64(place) <= hash->compacted &&
        !(is_live && (is_replaced(hash, place) || is_head(hash, place, key)))) {
        return;
    }
    uint8_t name[PLACE_BYTES + 2] = {[8] = '_', [PLACE_BYTES + 1] = 't'};
    memcpy(name, place, 8);
    memcpy(name + 9, place + 8, 8);
    uint32_t crc = crc32c(hash->crc, name, sizeof name - is_live);
    if (!is_live) key_value.size -= after_key.size;
    hash->crc = add_key_value(hash, crc, record, key_value);
}

static void hash_step(void *argument) {
    Hash *hash = argument;
    Record record;
    hash->first_factor = crc32c_factor(hash->call.page_bytes - HEADERS_BYTES);
    hash->page_factor = crc32c_factor(hash->call.page_bytes);
    hash->piece_factor = crc32c_factor(piece_bytes(&hash->call));
    cursor_open(&hash->cursor, &hash->history, hash->start, hash->end, false);
    for (bool is_first = true; cursor_next(&hash->cursor, &record); is_first = false) {
        if (!is_first && hash->call.work >= (size_t)hash->work_max) {
            cursor_pause(&hash->cursor, record.key, false);
            return;
        }
        add_record(hash, &record);
    }
}

static PyObject *hash_records(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Hash hash = {0};
    Call *call = &hash.call;
    PyObject *file, *history, *heads, *long_heads, *result = NULL;
    if (PyArg_ParseTuple(arguments, "O(OOO)O&O&KO&In", &file, &history, &heads, &long_heads,
                         to_span, &hash.start, to_span, &hash.end, &hash.compacted, to_span,
                         &hash.replaced, &hash.crc, &hash.work_max) &&
        call_open(call, file) && tree_open(&hash.history, call, history) &&
        tree_open(&hash.heads, call, heads) && tree_open(&hash.long_heads, call, long_heads) &&
        call_run(call, hash_step, &hash)) {
        result = Py_BuildValue("IN", hash.crc, cursor_rest(&hash.cursor));
    }
    return call_close(call, result);
}

PyMethodDef hash_functions[] = {
    {"hash", hash_records, METH_VARARGS, NULL},
    {0},
};
