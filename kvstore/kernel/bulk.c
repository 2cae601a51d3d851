/* Many pages in one call, for bulk work on other threads. `CheckedFile` has the model. */

#include "kernel.h"

#include <sys/mman.h>
#include <unistd.h>

/* Linux cuts a longer request down to the device's readahead size, which is this by default. */
#define ADVISED_BYTES_MAX (128 << 10)

typedef struct {
    Call call;
    Span numbers; /* of pages, 8 bytes each */
    uint8_t *copy; /* room for all of them, or NULL */
} Batch;

static size_t count_of(const Batch *batch) { return batch->numbers.size / 8; }

static uint64_t number_at(const Batch *batch, size_t index) {
    return index < count_of(batch) ? little64(batch->numbers.data + 8 * index) : 0;
}

/* Starts the reads of all pages that are not cached. This is a hint, and may be refused. */
static void advise(Batch *batch) {
    Call *call = &batch->call;
    uintptr_t alignment = (uintptr_t)sysconf(_SC_PAGESIZE);
    for (size_t index = 0, run; index < count_of(batch); index += run) {
        uint64_t first = call->page = number_at(batch, index);
        if (first >= call->pages) fail(call, MALFORMED);
        size_t run_max = Py_MIN(ADVISED_BYTES_MAX / call->page_bytes, call->pages - first);
        for (run = 1; run < run_max && number_at(batch, index + run) == first + run;) run++;
        uintptr_t start = (uintptr_t)call->map.buf + first * call->page_bytes;
        size_t before = start % alignment;
        posix_madvise((void *)(start - before), before + run * call->page_bytes,
                      POSIX_MADV_WILLNEED);
    }
}

static void read_batch(void *argument) {
    Batch *batch = argument;
    advise(batch);
    for (size_t index = 0; batch->copy && index < count_of(batch); index++) {
        uint8_t *copy = batch->copy + index * batch->call.page_bytes;
        read_page_ahead(&batch->call, number_at(batch, index), copy, number_at(batch, index + 1));
    }
}

static bool batch_open(Batch *batch, PyObject *arguments) {
    PyObject *file;
    return PyArg_ParseTuple(arguments, "OO&", &file, to_span, &batch->numbers) &&
           call_open(&batch->call, file);
}

static PyObject *read_ahead(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Batch batch = {0};
    bool is_done = batch_open(&batch, arguments) && call_run(&batch.call, read_batch, &batch);
    return call_close(&batch.call, is_done ? Py_NewRef(Py_None) : NULL);
}

static PyObject *pages(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Batch batch = {0};
    if (!batch_open(&batch, arguments)) return call_close(&batch.call, NULL);
    size_t size = count_of(&batch) * batch.call.page_bytes;
    PyObject *copy = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)size);
    if (copy) {
        batch.copy = (uint8_t *)PyBytes_AS_STRING(copy);
        if (!call_run(&batch.call, read_batch, &batch)) Py_CLEAR(copy);
    }
    return call_close(&batch.call, copy);
}

static PyObject *page_sums(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Py_buffer data;
    Py_ssize_t page_bytes;
    if (!PyArg_ParseTuple(arguments, "y*n", &data, &page_bytes)) return NULL;
    Py_ssize_t count = page_bytes > 0 ? data.len / page_bytes : 0;
    PyObject *sums = PyBytes_FromStringAndSize(NULL, 4 * count);
    if (sums) {
        char *table = PyBytes_AS_STRING(sums);
        PyThreadState *thread = PyEval_SaveThread();
        for (Py_ssize_t page = 0; page < count; page++) {
            uint32_t sum = crc32c(0, (uint8_t *)data.buf + page * page_bytes, (size_t)page_bytes);
            memcpy(table + 4 * page, &sum, 4);
        }
        PyEval_RestoreThread(thread);
    }
    PyBuffer_Release(&data);
    return sums;
}

static PyObject *clear_sums(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Py_buffer sums;
    Span numbers;
    if (!PyArg_ParseTuple(arguments, "w*O&", &sums, to_span, &numbers)) return NULL;
    bool is_in_range = true;
    for (size_t at = 0; is_in_range && at + 8 <= numbers.size; at += 8) {
        uint64_t page = little64(numbers.data + at);
        is_in_range = page < (uint64_t)sums.len / 4;
        if (is_in_range) memset((uint8_t *)sums.buf + 4 * page, 0, 4);
    }
    PyBuffer_Release(&sums);
    return is_in_range ? Py_NewRef(Py_None) : PyErr_Format(PyExc_IndexError, "no such page");
}

PyMethodDef bulk_functions[] = {
    {"read_ahead", read_ahead, METH_VARARGS, NULL},
    {"pages", pages, METH_VARARGS, NULL},
    {"page_sums", page_sums, METH_VARARGS, NULL},
    {"clear_sums", clear_sums, METH_VARARGS, NULL},
    {0},
};
