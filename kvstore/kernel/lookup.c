/* The lookup of one committed key. `get` in backend/checked_file.py is the model.
 *
 * It keeps the GIL, since passing that on would cost more than the lookup. So it can take branches
 * from a dictionary, and copy a value straight into its result.
 */

#include "nodes.h"

typedef struct {
    Call call;
    PyObject *branches;
    uint64_t root;
    long depth;
    Span key;
    Pieces pieces;
    PyObject *number, *branch, *value; /* owned, so that a failure leaks nothing */
} Lookup;

/* The GIL guards it. It saves each lookup an allocation. */
static uint8_t copy[PAGE_BYTES_MAX];

static uint8_t *new_bytes(Call *call, PyObject **owner, size_t size) {
    Py_XSETREF(*owner, PyBytes_FromStringAndSize(NULL, (Py_ssize_t)size));
    if (!*owner) fail(call, NO_MEMORY);
    return (uint8_t *)PyBytes_AS_STRING(*owner);
}

static const uint8_t *branch_at(Lookup *lookup, uint64_t number) {
    Call *call = &lookup->call;
    Py_XSETREF(lookup->number, PyLong_FromUnsignedLongLong(number));
    if (!lookup->number) fail(call, NO_MEMORY);
    PyObject *page = PyDict_GetItem(lookup->branches, lookup->number);
    if (!page || !PyBytes_CheckExact(page) || (size_t)PyBytes_GET_SIZE(page) != call->page_bytes) {
        read_page(call, number, new_bytes(call, &lookup->branch, call->page_bytes));
        page = lookup->branch;
        if (PyDict_SetItem(lookup->branches, lookup->number, page) < 0) fail(call, NO_MEMORY);
    }
    call->page = number;
    check_nodes(call, (const uint8_t *)PyBytes_AS_STRING(page), false);
    return (const uint8_t *)PyBytes_AS_STRING(page);
}

static void take_long_value(Lookup *lookup, uint64_t first, size_t size) {
    Call *call = &lookup->call;
    uint64_t pages = ((uint64_t)PAGE_HEADER_BYTES + size - 1) / call->page_bytes + 1;
    if (first > call->pages || pages > call->pages - first) fail(call, MALFORMED);
    uint8_t *value = new_bytes(call, &lookup->value, size);
    for (size_t page = 0, done = 0; page < pages; page++) {
        size_t start = page ? 0 : PAGE_HEADER_BYTES;
        size_t part = Py_MIN(size - done, call->page_bytes - start);
        read_page(call, first + page, copy);
        memcpy(value + done, copy + start, part);
        done += part;
    }
}

static void take_pieces(Lookup *lookup, size_t size) {
    Call *call = &lookup->call;
    const Pieces *pieces = &lookup->pieces;
    size_t step = piece_bytes(call), paged = pieces->count * step;
    uint8_t *value = new_bytes(call, &lookup->value, size);
    if (pieces->tail) memcpy(value + paged, pieces->tail, size - paged); /* while `copy` has it */
    for (size_t index = 0; index < pieces->count; index++) {
        uint64_t next = index + 1 < pieces->count ? pieces->pages[index + 1].number : 0;
        read_page_ahead(call, pieces->pages[index].number, copy, next);
        memcpy(value + index * step, copy + PAGE_HEADER_BYTES, Py_MIN(size - index * step, step));
    }
}

static const uint8_t *leaf_of(void *owner, Span key) {
    Lookup *lookup = owner;
    Call *call = &lookup->call;
    uint64_t number = lookup->root;
    if (lookup->depth < 1 || lookup->depth > DEPTH_MAX) fail(call, MALFORMED);
    for (long level = 1; level < lookup->depth; level++) {
        const uint8_t *branch = branch_at(lookup, number);
        number = child_at(call, branch, search(call, branch, key, 1, false) - 1);
    }
    read_page(call, number, copy);
    check_nodes(call, copy, true);
    return copy;
}

static void find(void *argument) {
    Lookup *lookup = argument;
    Call *call = &lookup->call;
    Pieces *pieces = &lookup->pieces;
    const uint8_t *leaf = leaf_of(lookup, lookup->key);
    ptrdiff_t index = search(call, leaf, lookup->key, 0, true);
    if (index == node_count(leaf) || is_piece(pieces, lookup->key)) return;
    Record record;
    record_at(call, leaf, index, &record);
    if (compare(record.key, lookup->key)) return;
    if (may_continue(call, pieces, &record)) find_pieces(call, pieces, leaf, index, &record);
    size_t size = record.value_bytes;
    if (record.value) memcpy(new_bytes(call, &lookup->value, size), record.value, size);
    else if (record.is_in_pieces) take_pieces(lookup, size);
    else take_long_value(lookup, record.overflow, size);
}

static PyObject *get(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count) {
    if (count != 6 || !PyDict_CheckExact(arguments[1])) {
        return PyErr_Format(PyExc_TypeError, "get() takes six arguments, the second a dict");
    }
    Lookup lookup = {.call.needs_gil = true, .branches = arguments[1]};
    if (arguments[5] == Py_True) lookup.pieces = (Pieces){.leaf_of = leaf_of, .owner = &lookup};
    lookup.root = PyLong_AsUnsignedLongLong(arguments[2]);
    if (!PyErr_Occurred()) lookup.depth = PyLong_AsLong(arguments[3]);
    PyObject *result = NULL;
    if (!PyErr_Occurred() && to_span(arguments[4], &lookup.key) &&
        call_open(&lookup.call, arguments[0]) && call_run(&lookup.call, find, &lookup)) {
        result = Py_NewRef(lookup.value ? lookup.value : Py_None);
    }
    Py_XDECREF(lookup.number);
    Py_XDECREF(lookup.branch);
    Py_XDECREF(lookup.value);
    return call_close(&lookup.call, result);
}

PyMethodDef lookup_functions[] = {
    {"get", (PyCFunction)(void (*)(void))get, METH_FASTCALL, NULL},
    {0},
};
