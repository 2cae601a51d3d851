/* One slice of `Reader.scan_slices` or of `Reader.get_slices`. */

#include "kernel.h"

/* Values that are cut take little room, but each may cost a page. */
static bool is_full(const Call *call) {
    return call->output.size >= SLICE_BYTES || call->work >= 2 * SLICE * PAGE_WORK;
}

typedef struct {
    Call call;
    Tree tree;
    Cursor cursor;
    Span start, end;
    int reverse;
    unsigned long long value_bytes_max;
    Py_ssize_t records_max;
} Scan;

static void scan_slice(void *argument) {
    Scan *scan = argument;
    Call *call = &scan->call;
    Record record;
    cursor_open(&scan->cursor, &scan->tree, scan->start, scan->end, scan->reverse);
    for (Py_ssize_t found = 0; cursor_next(&scan->cursor, &record); found++) {
        if (found && (found >= scan->records_max || is_full(call))) {
            cursor_pause(&scan->cursor, record.key, false);
            return;
        }
        add_span(call, record.key);
        add_span(call, value_of(&scan->tree, &record, Py_MIN(scan->value_bytes_max, SIZE_MAX)));
    }
}

static PyObject *scan(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Scan scan = {0};
    PyObject *file, *state, *result = NULL;
    if (PyArg_ParseTuple(arguments, "OOO&O&pKn", &file, &state, to_span, &scan.start, to_end,
                         &scan.end, &scan.reverse, &scan.value_bytes_max, &scan.records_max) &&
        call_open(&scan.call, file) && tree_open(&scan.tree, &scan.call, state) &&
        call_run(&scan.call, scan_slice, &scan)) {
        result = Py_BuildValue("NNN", list_items(&scan.call, 0, 2), list_items(&scan.call, 1, 2),
                               cursor_rest(&scan.cursor));
    }
    return call_close(&scan.call, result);
}

typedef struct {
    Call call;
    Tree tree;
    Span keys[SLICE];
    size_t count;
    unsigned long long value_bytes_max;
} Lookups;

static void look_up_slice(void *argument) {
    Lookups *lookups = argument;
    Call *call = &lookups->call;
    Tree *tree = &lookups->tree;
    Record record;
    for (size_t index = 0; index < lookups->count && !is_full(call); index++) {
        if (!tree_get(tree, lookups->keys[index], &record)) add_none(call);
        else add_span(call, value_of(tree, &record, Py_MIN(lookups->value_bytes_max, SIZE_MAX)));
    }
}

static bool take_keys(Lookups *lookups, PyObject *keys) {
    lookups->count = Py_MIN((size_t)PyTuple_GET_SIZE(keys), SLICE);
    for (size_t index = 0; index < lookups->count; index++) {
        if (!to_span(PyTuple_GET_ITEM(keys, index), &lookups->keys[index])) return false;
    }
    return true;
}

static PyObject *look_up(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Lookups lookups = {0};
    PyObject *file, *state, *keys, *result = NULL;
    if (PyArg_ParseTuple(arguments, "OOO!K", &file, &state, &PyTuple_Type, &keys,
                         &lookups.value_bytes_max) &&
        take_keys(&lookups, keys) && call_open(&lookups.call, file) &&
        tree_open(&lookups.tree, &lookups.call, state) &&
        call_run(&lookups.call, look_up_slice, &lookups)) {
        result = list_items(&lookups.call, 0, 1);
    }
    return call_close(&lookups.call, result);
}

PyMethodDef slice_functions[] = {
    {"scan", scan, METH_VARARGS, NULL},
    {"look_up", look_up, METH_VARARGS, NULL},
    {0},
};
