/* Follows a commit: takes the checksums of the pages that it wrote, and verifies those it replaced.
 *
 * The models are `_enter` in backend/checked_file.py, and backend/replaced_pages.py.
 */

#include "nodes.h"

#include <unistd.h>

#define RUN_PAGES_MIN 16
#define RUN_PAGES_MAX 64
#define LEAF 1       /* the height of a leaf; a long value has height 0 */
#define WRITTEN (-1) /* in place of a height: a page that the commit wrote */
#define TREES_MAX 16

typedef struct {
    uint64_t *numbers;
    size_t count;
} Pages;

/* Copies a list of page numbers, to be freed with `PyMem_Free`. */
static bool take_pages(Pages *pages, PyObject *list) {
    pages->count = (size_t)PyList_GET_SIZE(list);
    pages->numbers = PyMem_Calloc(pages->count + 1, sizeof *pages->numbers);
    if (!pages->numbers) PyErr_NoMemory();
    for (size_t index = 0; index < pages->count && !PyErr_Occurred(); index++) {
        pages->numbers[index] = PyLong_AsUnsignedLongLong(PyList_GET_ITEM(list, index));
    }
    return !PyErr_Occurred();
}

/* --- the written pages */

typedef struct {
    Call call;
    int descriptor;
    Pages written;
} Entering;

static void enter_written(void *argument) {
    Entering *entering = argument;
    Call *call = &entering->call;
    size_t page_bytes = call->page_bytes;
    uint8_t *run = allocate(call, RUN_PAGES_MAX * page_bytes);
    const uint64_t *next = entering->written.numbers, *stop = next + entering->written.count;
    while (next < stop) {
        uint64_t first = *next;
        size_t count = 1;
        while (count < RUN_PAGES_MAX && next + count < stop && next[count] == first + count) {
            count++;
        }
        if (first >= call->pages || count > call->pages - first) fail(call, MALFORMED);
        /* Cheaper than page faults, and a bulk load does not grow the resident set. If the read
         * fails, the map tells for which page. */
        size_t size = count * page_bytes;
        off_t start = (off_t)(first * page_bytes);
        bool is_read = count >= RUN_PAGES_MIN &&
                       pread(entering->descriptor, run, size, start) == (ssize_t)size;
        for (size_t index = 0; index < count; index++) {
            if (!is_read) copy_page(call, first + index, run);
            uint32_t sum = crc32c(0, run + (is_read ? index * page_bytes : 0), page_bytes);
            memcpy((uint8_t *)call->sums.buf + sizeof sum * (first + index), &sum, sizeof sum);
        }
        next += count;
    }
}

static PyObject *enter(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Entering entering = {0};
    PyObject *file, *written, *result = NULL;
    if (PyArg_ParseTuple(arguments, "OiO!", &file, &entering.descriptor, &PyList_Type, &written) &&
        call_open(&entering.call, file) && take_pages(&entering.written, written)) {
        if (entering.call.sums.readonly) PyErr_SetString(PyExc_TypeError, "read-only checksums");
        else if (call_run(&entering.call, enter_written, &entering)) result = Py_NewRef(Py_None);
    }
    PyMem_Free(entering.written.numbers);
    return call_close(&entering.call, result);
}

/* --- a hash table of pages, by number and height */

typedef struct {
    uint64_t number;
    const uint8_t *bound; /* the lower bound of its keys; NULL in an empty slot */
    uint16_t bound_bytes;
    int16_t height;
    bool is_visited;
} Entry;

typedef struct {
    Entry *entries;
    size_t count, capacity; /* a power of two, and at least twice the count */
} Table;

static const Span NO_BOUND = {(const uint8_t *)"", 0};

static Entry *slot_of(const Table *table, uint64_t number, int height) {
    for (size_t at = (size_t)(number * 0x9E3779B97F4A7C15u >> 32);; at++) {
        Entry *entry = &table->entries[at & (table->capacity - 1)];
        if (!entry->bound || (entry->number == number && entry->height == height)) return entry;
    }
}

static Entry *table_get(const Table *table, uint64_t number, int height) {
    Entry *entry = table->count ? slot_of(table, number, height) : NULL;
    return entry && entry->bound ? entry : NULL;
}

static void table_put(Call *call, Table *table, uint64_t number, int height, Span bound) {
    if (2 * table->count >= table->capacity) {
        Table grown = {.count = table->count, .capacity = Py_MAX(256, 4 * table->capacity)};
        size_t size = grown.capacity * sizeof(Entry);
        grown.entries = memset(allocate(call, size), 0, size);
        for (size_t index = 0; index < table->capacity; index++) {
            Entry entry = table->entries[index];
            if (entry.bound) *slot_of(&grown, entry.number, entry.height) = entry;
        }
        *table = grown;
    }
    Entry *entry = slot_of(table, number, height);
    table->count += !entry->bound;
    *entry = (Entry){number, bound.data, (uint16_t)bound.size, (int16_t)height, false};
}

/* --- the replaced pages */

typedef struct {
    int depth;
    unsigned long long overflow_pages, entries, page;
} Root;

typedef struct {
    Root old, new;
    int has_slack;
} Change;

typedef struct {
    Call call;
    Pages pages;
    Change changes[TREES_MAX];
    size_t trees;

    const Change *change; /* of the tree that is being compared */
    Table written;
    Table kept; /* the older pages that new ones refer to */
    uint8_t *copies[DEPTH_MAX + 1], *new_copies[DEPTH_MAX + 1]; /* by height */
    long long slack_growth;
} Comparison;

/* Returns a verified branch or leaf, which has room for the offsets of its nodes. */
static const uint8_t *read_nodes(Call *call, uint64_t number, uint8_t *copy) {
    read_page(call, number, copy);
    if (little16(copy + 12) > call->page_bytes) fail(call, MALFORMED);
    return copy;
}

static uint8_t *copy_for(Comparison *comparison, int height) {
    Call *call = &comparison->call;
    if (!comparison->copies[height]) comparison->copies[height] = allocate(call, call->page_bytes);
    return comparison->copies[height];
}

static long long slack_of(Call *call, const uint8_t *leaf, bool has_long_values) {
    long long slack = (long long)little16(leaf + 14) - little16(leaf + 12);
    Record record;
    for (ptrdiff_t index = 0; has_long_values && index < node_count(leaf); index++) {
        record_at(call, leaf, index, &record);
        size_t used = (PAGE_HEADER_BYTES + record.value_bytes) % call->page_bytes;
        if (!record.value && used) slack += (long long)(call->page_bytes - used);
    }
    return slack;
}

/* Notes the older pages below a page of the new tree, or that page itself if it is older. */
static void collect(Comparison *comparison, uint64_t number, int height, Span bound) {
    Call *call = &comparison->call;
    const Change *change = comparison->change;
    Entry *written = table_get(&comparison->written, number, WRITTEN);
    if (!written || written->is_visited) {
        table_put(call, &comparison->kept, number, height, bound);
        return;
    }
    written->is_visited = true; /* so that even a malformed tree is walked only once */
    if (height > LEAF) {
        /* A copy of its own, since the bounds in the table point into it. */
        const uint8_t *page = read_nodes(call, number, allocate(call, call->page_bytes));
        for (ptrdiff_t index = 0; index < node_count(page); index++) {
            call->page = number;
            Span low = index ? key_at(call, page, index) : bound;
            collect(comparison, child_at(call, page, index), height - 1, low);
        }
    } else if (height == LEAF && (change->old.overflow_pages || change->has_slack)) {
        const uint8_t *leaf = read_nodes(call, number, copy_for(comparison, LEAF));
        if (change->has_slack) {
            comparison->slack_growth += slack_of(call, leaf, change->new.overflow_pages);
        }
        Record record;
        for (ptrdiff_t index = 0; change->old.overflow_pages && index < node_count(leaf); index++) {
            record_at(call, leaf, index, &record);
            if (!record.value) table_put(call, &comparison->kept, record.overflow, 0, NO_BOUND);
        }
    }
}

/* When LMDB rebalances branches, it takes a separator from a leaf that it does not copy. */
static void verify_first_leaf(Comparison *comparison, uint64_t number, int height) {
    Call *call = &comparison->call;
    uint8_t *page = copy_for(comparison, 0);
    read_nodes(call, number, page);
    for (; height > LEAF; height--) read_nodes(call, child_at(call, page, 0), page);
}

/* Verifies what the new tree has replaced or taken a key from, at and below a page of the old. */
static void verify(Comparison *comparison, uint64_t number, int height, Span bound) {
    Call *call = &comparison->call;
    const Change *change = comparison->change;
    const uint8_t *page = read_nodes(call, number, copy_for(comparison, height));
    if (height == LEAF && change->has_slack) {
        comparison->slack_growth -= slack_of(call, page, change->old.overflow_pages);
    }
    if (height == LEAF && !change->old.overflow_pages) return;
    for (ptrdiff_t index = 0; index < node_count(page); index++) {
        call->page = number;
        if (height == LEAF) {
            Record record;
            record_at(call, page, index, &record);
            if (!record.value && !table_get(&comparison->kept, record.overflow, 0)) {
                /* LMDB has read only the header. */
                read_page(call, record.overflow, copy_for(comparison, 0));
            }
            continue;
        }
        uint64_t child = child_at(call, page, index);
        Span low = index ? key_at(call, page, index) : bound;
        const Entry *kept = table_get(&comparison->kept, child, height - 1);
        if (!kept) {
            verify(comparison, child, height - 1, low);
        } else if (compare((Span){kept->bound, kept->bound_bytes}, low)) {
            verify_first_leaf(comparison, child, height - 1);
        }
    }
}

static bool have_same_keys(Call *call, const uint8_t *old, const uint8_t *new) {
    if (node_count(old) != node_count(new)) return false;
    for (ptrdiff_t index = 1; index < node_count(old); index++) {
        if (compare(key_at(call, old, index), key_at(call, new, index))) return false;
    }
    return true;
}

/* Compares two subtrees of one height and range of keys. A random update changes one child of a
 * branch and none of its keys, so walking both in step keeps the other children out of the table. */
static void compare_subtrees(Comparison *comparison, uint64_t old, uint64_t new, int height) {
    Call *call = &comparison->call;
    Entry *written = table_get(&comparison->written, new, WRITTEN);
    if (height > LEAF && written && !written->is_visited) {
        uint8_t **copy = &comparison->new_copies[height];
        if (!*copy) *copy = allocate(call, call->page_bytes);
        const uint8_t *before = read_nodes(call, old, copy_for(comparison, height));
        const uint8_t *after = read_nodes(call, new, *copy);
        if (have_same_keys(call, before, after)) {
            written->is_visited = true;
            for (ptrdiff_t index = 0; index < node_count(before); index++) {
                uint64_t was = child_at(call, before, index), is = child_at(call, after, index);
                if (was != is) compare_subtrees(comparison, was, is, height - 1);
            }
            return;
        }
    }
    collect(comparison, new, height, NO_BOUND);
    if (!table_get(&comparison->kept, old, height)) verify(comparison, old, height, NO_BOUND);
}

static void compare_trees(void *argument) {
    Comparison *comparison = argument;
    Call *call = &comparison->call;
    for (size_t index = 0; index < comparison->pages.count; index++) {
        table_put(call, &comparison->written, comparison->pages.numbers[index], WRITTEN, NO_BOUND);
    }
    for (size_t tree = 0; tree < comparison->trees; tree++) {
        const Change *change = comparison->change = &comparison->changes[tree];
        Root old = change->old, new = change->new;
        if (old.depth < LEAF || old.depth > DEPTH_MAX || new.depth < 0 || new.depth > DEPTH_MAX) {
            fail(call, MALFORMED);
        }
        comparison->kept = (Table){0};
        if (old.depth == new.depth) {
            compare_subtrees(comparison, old.page, new.page, old.depth);
            continue;
        }
        collect(comparison, new.page, new.depth, NO_BOUND);
        if (!table_get(&comparison->kept, old.page, old.depth)) {
            verify(comparison, old.page, old.depth, NO_BOUND);
        }
    }
}

static bool take_changes(Comparison *comparison, PyObject *trees) {
    for (; comparison->trees < (size_t)PyList_GET_SIZE(trees); comparison->trees++) {
        if (comparison->trees == TREES_MAX) {
            PyErr_SetString(PyExc_ValueError, "too many trees");
            return false;
        }
        Change *change = &comparison->changes[comparison->trees];
        Root *old = &change->old, *new = &change->new;
        if (!PyArg_Parse(PyList_GET_ITEM(trees, comparison->trees), "((iKKK)(iKKK)p)", &old->depth,
                         &old->overflow_pages, &old->entries, &old->page, &new->depth,
                         &new->overflow_pages, &new->entries, &new->page, &change->has_slack)) {
            return false;
        }
    }
    return true;
}

static PyObject *verify_replaced(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Comparison comparison = {0};
    Call *call = &comparison.call;
    PyObject *file, *written, *trees, *result = NULL;
    if (PyArg_ParseTuple(arguments, "OO!O!", &file, &PyList_Type, &written, &PyList_Type, &trees) &&
        call_open(call, file) && take_pages(&comparison.pages, written) &&
        take_changes(&comparison, trees) && call_run(call, compare_trees, &comparison)) {
        result = PyLong_FromLongLong(comparison.slack_growth);
    }
    PyMem_Free(comparison.pages.numbers);
    return call_close(call, result);
}

PyMethodDef commit_functions[] = {
    {"enter", enter, METH_VARARGS, NULL},
    {"verify_replaced", verify_replaced, METH_VARARGS, NULL},
    {0},
};
