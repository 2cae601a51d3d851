/* What the files of the kernel share. `__init__.py` describes its functions for Python.
 *
 * Three rules keep it safe on any input:
 * - Only `copy_page` touches the mapped file. Everything else reads a copy.
 * - A checksum does not make a page well-formed: every offset and size is checked before its use.
 * - A `Call` owns all memory, so `fail` can leave from any depth.
 */

#ifndef KVSTORE_KERNEL_H
#define KVSTORE_KERNEL_H

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <setjmp.h>
#include <stdbool.h>
#include <string.h>

#include "crc32c.h"

/* As in backend/backend.py and backend/lmdb_page.py. */
#define KEY_BYTES_MAX 511
#define SLICE 256
#define SLICE_BYTES (256 << 10)
#define PAGE_HEADER_BYTES 16
#define PAGE_BYTES_MAX 65536

/* Bytes that something else owns. As the end of a range, a NULL `data` means no end. */
typedef struct {
    const uint8_t *data;
    size_t size;
} Span;

static inline uint64_t big64(const uint8_t *at) { return __builtin_bswap64(little64(at)); }

/* Keys are short, so this is faster than a call of `memcmp`. */
static inline int compare(Span left, Span right) {
    size_t at = 0, size = Py_MIN(left.size, right.size);
    for (; size - at >= 8; at += 8) {
        uint64_t first = big64(left.data + at), second = big64(right.data + at);
        if (first != second) return first < second ? -1 : 1;
    }
    for (; at < size; at++) {
        if (left.data[at] != right.data[at]) return left.data[at] - right.data[at];
    }
    return (left.size > right.size) - (left.size < right.size);
}

/* Converters for "O&": of `bytes`, and of `bytes | None`. */
int to_span(PyObject *object, void *span);
int to_end(PyObject *object, void *span);

/* --- call.c: one call from Python, with its memory, its output and its failure */

/* The first four are `Cause` of `__init__.py`. */
typedef enum { WRONG_CHECKSUM = 1, UNREADABLE, MALFORMED, MISSING_VERSION, NO_MEMORY } Cause;

typedef struct Block Block;

typedef struct {
    uint8_t *data;
    size_t size, capacity;
} Buffer;

/* Begins as all zeros. */
typedef struct {
    Py_buffer map, sums;
    size_t page_bytes;
    uint64_t pages; /* those that have a checksum, and are inside the map */
    bool needs_gil; /* whether the work reads Python objects that can change */

    size_t work; /* each record counts 1, and each page `PAGE_WORK` */
    Buffer output;
    size_t expected_bytes; /* of `output`, or 0 for `SLICE_BYTES` */
    size_t items; /* in `output` */
    Block *blocks;

    uint64_t page; /* the last one that was looked at, which a failure is attributed to */
    Cause cause;
    sigjmp_buf escape;
} Call;

#define PAGE_WORK 16

extern PyObject *PageError;

/* Handles SIGBUS inside `copy_page`, and passes on any other. */
bool guard_against_sigbus(void);

/* Takes the tuple `File` of `__init__.py`. These two return false with a Python exception. */
bool call_open(Call *call, PyObject *file);
/* Runs `work`, without the GIL unless `needs_gil`. Only `work` may call the functions below. */
bool call_run(Call *call, void (*work)(void *), void *argument);
/* Frees everything, also if `call_open` has failed or was not called. Returns `result`. */
PyObject *call_close(Call *call, PyObject *result);

_Noreturn void fail(Call *call, Cause cause);
/* Returns memory that lasts until `call_close`. */
void *allocate(Call *call, size_t size);

/* Of a page that has been read. */
static inline uint32_t checksum_of(const Call *call, uint64_t number) {
    return little32((const uint8_t *)call->sums.buf + 4 * number);
}

/* Both fill `copy`, which has `page_bytes`. The first does not verify it. */
void copy_page(Call *call, uint64_t number, uint8_t *copy);
void read_page(Call *call, uint64_t number, uint8_t *copy);
/* The processor fetches the page `next`, unless that is 0, while this one is verified. */
void read_page_ahead(Call *call, uint64_t number, uint8_t *copy, uint64_t next);

/* Returns room for `size` more bytes at the end of the output. */
uint8_t *extend_output(Call *call, size_t size);
/* The same for one item of a list; `add_none` adds None. */
uint8_t *add_item(Call *call, size_t size);
void add_span(Call *call, Span item);
void add_none(Call *call);
/* With the GIL: returns every `stride`th item from `first` on, as a list of bytes. */
PyObject *list_items(const Call *call, size_t first, size_t stride);

/* --- pieces.c: records whose value continues in the following nodes */

#define RECORD_KEY_BYTES 16
#define PIECE_KEY_BYTES 20

/* Its pointers are valid until the next lookup or cursor move in the same tree. */
typedef struct {
    Span key;
    size_t value_bytes;
    const uint8_t *value; /* NULL if it is on overflow pages */
    uint64_t overflow;
    bool is_in_pieces; /* then `overflow` is only the first page, and `Pieces` has all */
} Record;

typedef struct {
    uint64_t number;
    uint8_t header[PAGE_HEADER_BYTES]; /* once `value_of` has read the page */
} PiecePage;

/* Where the pieces of one record are. */
typedef struct {
    /* Returns the leaf that would hold a key. NULL in a tree without pieces. */
    const uint8_t *(*leaf_of)(void *owner, Span key);
    void *owner;
    uint8_t key[PIECE_KEY_BYTES];
    PiecePage *pages;
    size_t count, capacity;
    const uint8_t *tail; /* a last piece that is short enough to be in its leaf, or NULL */
} Pieces;

static inline size_t piece_bytes(const Call *call) { return call->page_bytes - PAGE_HEADER_BYTES; }

static inline bool is_piece(const Pieces *pieces, Span key) {
    return pieces->leaf_of && key.size == PIECE_KEY_BYTES;
}

static inline bool may_continue(const Call *call, const Pieces *pieces, const Record *record) {
    return !record->value && pieces->leaf_of && record->value_bytes == piece_bytes(call) &&
           record->key.size == RECORD_KEY_BYTES;
}

/* Completes a record that `may_continue`, from the node `index` of `leaf`. Reads only leaves. */
void find_pieces(Call *call, Pieces *pieces, const uint8_t *leaf, ptrdiff_t index, Record *record);

/* --- tree.c: lookups and cursors */

#define DEPTH_MAX 32 /* as in LMDB */
#define BRANCH_SLOTS 128
#define LEAF_SLOTS 8

typedef struct {
    uint64_t number;
    uint8_t *page;
} Slot;

/* Begins as all zeros. */
typedef struct {
    Call *call;
    uint64_t root;
    int depth;
    PyObject *changes, *changed; /* of a write transaction: a dict, and its keys in order */
    Slot slots[BRANCH_SLOTS + LEAF_SLOTS]; /* the pages that this call has verified */
    Pieces pieces; /* of the last record */
    Buffer long_value;
    uint64_t last_read; /* the last leaf or overflow page */
    uint64_t next_leaf; /* the one after the leaf that a cursor is entering, or 0 */
} Tree;

typedef struct {
    Tree *tree;
    Span start, end;
    int step; /* 1 or -1 */
    bool has_stored; /* whether committed records may remain */
    struct {
        uint64_t page;
        ptrdiff_t index;
    } path[DEPTH_MAX];
    Py_ssize_t change, changes_stop;
    uint8_t rest[KEY_BYTES_MAX + 1];
    size_t rest_bytes;
    bool has_rest;
} Cursor;

/* Takes the tuple `TreeState` of `__init__.py`; returns false with a Python exception. */
bool tree_open(Tree *tree, Call *call, PyObject *state);
bool tree_get(Tree *tree, Span key, Record *record);
/* Returns the first `size_max` bytes of a value, until the next call for this tree. On overflow
 * pages, the header of the first one precedes it.
 */
Span value_of(Tree *tree, const Record *record, size_t size_max);

void cursor_open(Cursor *cursor, Tree *tree, Span start, Span end, bool reverse);
bool cursor_next(Cursor *cursor, Record *record);
/* Notes that the next call resumes at `key`. That must be progress, unless `is_first`. */
void cursor_pause(Cursor *cursor, Span key, bool is_first);
/* With the GIL: returns the new start, or in reverse the new end; None if nothing is left. */
PyObject *cursor_rest(const Cursor *cursor);

/* --- the functions that each file exports to Python, which module.c collects */

extern PyMethodDef page_functions[], slice_functions[], select_functions[], hash_functions[];

extern PyMethodDef commit_functions[], encode_functions[], lookup_functions[], bulk_functions[];

#endif
