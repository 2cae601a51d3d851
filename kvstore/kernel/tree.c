/* Lookups and cursors on one LMDB tree, merged with the changes of a write transaction.
 *
 * backend/checked_tree.py is the model.
 */

#include "nodes.h"

static const uint8_t *leaf_of(void *owner, Span key);

bool tree_open(Tree *tree, Call *call, PyObject *state) {
    unsigned long long root;
    int has_pieces;
    if (!PyTuple_Check(state)) {
        PyErr_SetString(PyExc_TypeError, "the state of a tree is a tuple");
        return false;
    }
    if (!PyArg_ParseTuple(state, "KiO!O!p", &root, &tree->depth, &PyDict_Type, &tree->changes,
                          &PyList_Type, &tree->changed, &has_pieces)) {
        return false;
    }
    tree->call = call;
    tree->root = root;
    if (has_pieces) tree->pieces = (Pieces){.leaf_of = leaf_of, .owner = tree};
    if (PyList_GET_SIZE(tree->changed)) call->needs_gil = true;
    else tree->changed = NULL;
    return true;
}

/* --- pages */

#define GAP_PAGES_MAX 2

/* Reads a leaf, or the pages of a value. A scan that moves up through the file likely goes on. */
static void read_run(Tree *tree, uint64_t first, uint64_t pages, uint8_t *copy) {
    bool is_ascending = first - tree->last_read <= GAP_PAGES_MAX;
    for (uint64_t page = 0; page < pages; page++, copy += tree->call->page_bytes) {
        uint64_t guess = is_ascending || page + 1 < pages ? first + page + 1 : 0;
        read_page_ahead(tree->call, first + page, copy, tree->next_leaf ? tree->next_leaf : guess);
    }
    tree->last_read = first + pages - 1;
}

/* Returns a page that has at least one node, and room for the offsets of all. */
static inline const uint8_t *page_at(Tree *tree, uint64_t number, int level) {
    Call *call = tree->call;
    bool is_leaf = level == tree->depth - 1;
    Slot *slot = &tree->slots[is_leaf ? BRANCH_SLOTS + number % LEAF_SLOTS : number % BRANCH_SLOTS];
    if (!slot->page || slot->number != number) {
        if (!slot->page) slot->page = allocate(call, call->page_bytes);
        if (is_leaf) read_run(tree, number, 1, slot->page);
        else read_page(call, number, slot->page);
        slot->number = number;
        check_nodes(call, slot->page, is_leaf);
    }
    call->page = number;
    return slot->page;
}

/* Joins the first `size` bytes of the last record's pieces, after the header of its first page. */
static void read_pieces(Tree *tree, size_t size, uint8_t *copy) {
    const Pieces *pieces = &tree->pieces;
    size_t step = piece_bytes(tree->call), done = 0;
    for (size_t index = 0; index < pieces->count && done < size; index++, done += step) {
        /* Each page goes straight to its place, where its header covers the previous piece. */
        uint8_t covered[PAGE_HEADER_BYTES];
        uint64_t number = pieces->pages[index].number;
        if (index) memcpy(covered, copy + done, sizeof covered);
        if (index + 1 == pieces->count) read_run(tree, number, 1, copy + done);
        else read_page_ahead(tree->call, number, copy + done, pieces->pages[index + 1].number);
        memcpy(pieces->pages[index].header, copy + done, sizeof covered);
        if (index) memcpy(copy + done, covered, sizeof covered);
        tree->last_read = number;
    }
    if (done < size) memcpy(copy + PAGE_HEADER_BYTES + done, pieces->tail, size - done);
}

Span value_of(Tree *tree, const Record *record, size_t size_max) {
    size_t size = Py_MIN(record->value_bytes, size_max);
    if (record->value) return (Span){record->value, size};
    if (!size) return (Span){record->key.data, 0};
    Call *call = tree->call;
    Buffer *buffer = &tree->long_value;
    uint64_t pages = ((uint64_t)PAGE_HEADER_BYTES + size - 1) / call->page_bytes + 1;
    if (record->is_in_pieces) {
        pages = size / piece_bytes(call) + 1;
    } else if (record->overflow > call->pages || pages > call->pages - record->overflow) {
        fail(call, MALFORMED);
    }
    if (pages * call->page_bytes > buffer->capacity) {
        buffer->capacity = Py_MAX(pages * call->page_bytes, 2 * buffer->capacity);
        buffer->data = allocate(call, buffer->capacity);
    }
    if (record->is_in_pieces) read_pieces(tree, size, buffer->data);
    else read_run(tree, record->overflow, pages, buffer->data);
    return (Span){buffer->data + PAGE_HEADER_BYTES, size};
}

/* --- uncommitted changes, which are read with the GIL */

static Span span_of(Call *call, PyObject *bytes) {
    if (!bytes || !PyBytes_CheckExact(bytes)) fail(call, MALFORMED);
    return (Span){(const uint8_t *)PyBytes_AS_STRING(bytes), (size_t)PyBytes_GET_SIZE(bytes)};
}

static Span changed_key(Tree *tree, Py_ssize_t index) {
    return span_of(tree->call, PyList_GET_ITEM(tree->changed, index));
}

/* Returns how many changed keys are below `key`. */
static Py_ssize_t changes_below(Tree *tree, Span key) {
    Py_ssize_t low = 0, high = tree->changed ? PyList_GET_SIZE(tree->changed) : 0;
    while (key.data && low < high) {
        Py_ssize_t middle = (low + high) / 2;
        if (compare(changed_key(tree, middle), key) < 0) low = middle + 1;
        else high = middle;
    }
    return high;
}

/* Returns false if the change is a deletion. */
static bool changed_record(Tree *tree, Py_ssize_t index, Record *record) {
    Span key = changed_key(tree, index);
    PyObject *object = PyDict_GetItem(tree->changes, PyList_GET_ITEM(tree->changed, index));
    if (object == Py_None) return false;
    if (key.size > KEY_BYTES_MAX) fail(tree->call, MALFORMED);
    Span value = span_of(tree->call, object);
    *record = (Record){key, value.size, value.data, 0, false};
    return true;
}

/* --- lookups */

static bool has_pages(Tree *tree) {
    if (tree->depth < 0 || tree->depth > DEPTH_MAX) fail(tree->call, MALFORMED);
    return tree->depth > 0;
}

static const uint8_t *leaf_of(void *owner, Span key) {
    Tree *tree = owner;
    Call *call = tree->call;
    const uint8_t *page = page_at(tree, tree->root, 0);
    for (int level = 1; level < tree->depth; level++) {
        page = page_at(tree, child_at(call, page, search(call, page, key, 1, false) - 1), level);
    }
    return page;
}

bool tree_get(Tree *tree, Span key, Record *record) {
    Call *call = tree->call;
    call->work += 2;
    if (tree->changed) {
        Py_ssize_t index = changes_below(tree, key);
        if (index < PyList_GET_SIZE(tree->changed) && !compare(changed_key(tree, index), key)) {
            return changed_record(tree, index, record);
        }
    }
    if (!has_pages(tree) || is_piece(&tree->pieces, key)) return false;
    const uint8_t *page = leaf_of(tree, key);
    ptrdiff_t index = search(call, page, key, 0, true);
    if (index == node_count(page)) return false;
    record_at(call, page, index, record);
    if (compare(record->key, key)) return false;
    Pieces *pieces = &tree->pieces;
    if (may_continue(call, pieces, record)) find_pieces(call, pieces, page, index, record);
    return true;
}

/* --- cursors */

/* Fills the path from `level` down: towards `key`, or without one to the subtree's first record. */
static void descend(Cursor *cursor, int level, uint64_t number, Span key) {
    Tree *tree = cursor->tree;
    Call *call = tree->call;
    bool reverse = cursor->step < 0;
    for (;; level++) {
        const uint8_t *page = page_at(tree, number, level);
        bool is_leaf = level == tree->depth - 1;
        ptrdiff_t index;
        if (!key.data) index = reverse ? node_count(page) - 1 : 0;
        else if (is_leaf) index = search(call, page, key, 0, true) - reverse;
        else index = search(call, page, key, 1, reverse) - 1;
        cursor->path[level].page = number;
        cursor->path[level].index = index;
        if (is_leaf) return;
        number = child_at(call, page, index);
    }
}

void cursor_open(Cursor *cursor, Tree *tree, Span start, Span end, bool reverse) {
    Py_ssize_t low = changes_below(tree, start), high = changes_below(tree, end);
    if (high < low) high = low;
    cursor->tree = tree;
    cursor->start = start;
    cursor->end = end;
    cursor->step = reverse ? -1 : 1;
    cursor->change = reverse ? high - 1 : low;
    cursor->changes_stop = reverse ? low - 1 : high;
    cursor->has_rest = false;
    cursor->has_stored = has_pages(tree);
    if (cursor->has_stored) descend(cursor, 0, tree->root, reverse ? end : start);
}

static bool enter_next_leaf(Cursor *cursor) {
    Tree *tree = cursor->tree;
    for (int level = tree->depth - 2; level >= 0; level--) {
        const uint8_t *page = page_at(tree, cursor->path[level].page, level);
        ptrdiff_t index = cursor->path[level].index += cursor->step;
        if (index >= 0 && index < node_count(page)) {
            ptrdiff_t next = index + cursor->step;
            if (level == tree->depth - 2 && next >= 0 && next < node_count(page)) {
                tree->next_leaf = child_at(tree->call, page, next);
            }
            descend(cursor, level + 1, child_at(tree->call, page, index), (Span){NULL, 0});
            tree->next_leaf = 0;
            return true;
        }
    }
    return false;
}

/* Finds the next committed record of the range, without passing it. */
static inline bool peek_stored(Cursor *cursor, Record *record) {
    Tree *tree = cursor->tree;
    int level = tree->depth - 1;
    do {
        const uint8_t *leaf = page_at(tree, cursor->path[level].page, level);
        ptrdiff_t index = cursor->path[level].index;
        if (index >= 0 && index < node_count(leaf)) {
            record_at(tree->call, leaf, index, record);
            if (cursor->step < 0) return compare(record->key, cursor->start) >= 0;
            return !cursor->end.data || compare(record->key, cursor->end) < 0;
        }
    } while (enter_next_leaf(cursor));
    return false;
}

/* Completes the committed record that the cursor has just passed. */
static void find_passed_pieces(Cursor *cursor, Record *record) {
    Tree *tree = cursor->tree;
    int level = tree->depth - 1;
    const uint8_t *leaf = page_at(tree, cursor->path[level].page, level);
    find_pieces(tree->call, &tree->pieces, leaf, cursor->path[level].index - cursor->step, record);
}

bool cursor_next(Cursor *cursor, Record *record) {
    Tree *tree = cursor->tree;
    for (;;) {
        tree->call->work++;
        if (cursor->has_stored) cursor->has_stored = peek_stored(cursor, record);
        /* Negative if a change comes first, and 0 if it replaces the committed record. */
        int order = cursor->has_stored ? 1 : -1;
        if (cursor->change == cursor->changes_stop) {
            if (!cursor->has_stored) return false;
        } else if (cursor->has_stored) {
            order = cursor->step * compare(changed_key(tree, cursor->change), record->key);
        }
        if (order >= 0) cursor->path[tree->depth - 1].index += cursor->step;
        if (order > 0) {
            if (is_piece(&tree->pieces, record->key)) continue;
            if (may_continue(tree->call, &tree->pieces, record)) find_passed_pieces(cursor, record);
            return true;
        }
        cursor->change += cursor->step;
        if (changed_record(tree, cursor->change - cursor->step, record)) return true;
    }
}

void cursor_pause(Cursor *cursor, Span key, bool is_first) {
    bool reverse = cursor->step < 0;
    memcpy(cursor->rest, key.data, key.size);
    cursor->rest[key.size] = 0; /* an end is exclusive */
    cursor->rest_bytes = key.size + reverse;
    cursor->has_rest = true;
    /* Keys that are out of order must not make a scan endless. */
    Span rest = {cursor->rest, cursor->rest_bytes};
    int progress = !reverse ? compare(rest, cursor->start)
                   : cursor->end.data ? compare(cursor->end, rest) : 1;
    if (progress < 0 || (progress == 0 && !is_first)) fail(cursor->tree->call, MALFORMED);
}

PyObject *cursor_rest(const Cursor *cursor) {
    if (!cursor->has_rest) Py_RETURN_NONE;
    return PyBytes_FromStringAndSize((const char *)cursor->rest, (Py_ssize_t)cursor->rest_bytes);
}
